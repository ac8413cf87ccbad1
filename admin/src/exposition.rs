//! Prometheus text exposition, format 0.0.4.

use std::fmt::{Display, Write};

/// `Content-Type` of the format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Builds an exposition document.
#[derive(Debug, Default)]
pub struct Exposition(String);

/// Kind of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only grows.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Counts by size, see [`Exposition::histogram`].
    Histogram,
}

impl Exposition {
    /// An empty document.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a metric family.
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) -> &mut Self {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        self
    }

    /// Adds a sample; `labels` are name and value pairs.
    pub fn sample(
        &mut self,
        name: &str,
        labels: &[(&str, &str)],
        value: impl Display,
    ) -> &mut Self {
        self.0.push_str(name);
        if !labels.is_empty() {
            self.0.push('{');
            for (i, (k, v)) in labels.iter().enumerate() {
                if i > 0 {
                    self.0.push(',');
                }
                self.0.push_str(k);
                self.0.push_str("=\"");
                match v.bytes().any(|c| matches!(c, b'\\' | b'"' | b'\n')) {
                    true => {
                        self.0 += &v.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
                    }
                    false => self.0.push_str(v),
                }
                self.0.push('"');
            }
            self.0.push('}');
        }
        let _ = writeln!(self.0, " {value}");
        self
    }

    /// A family with one sample without labels.
    pub fn single(&mut self, name: &str, kind: Kind, help: &str, value: impl Display) -> &mut Self {
        self.family(name, kind, help).sample(name, &[], value)
    }

    /// A histogram without labels. `buckets` are counts that do not include each other:
    /// one for each of `bounds`, which are seconds, and one for all beyond.
    pub fn histogram(
        &mut self,
        name: &str,
        help: &str,
        bounds: impl Iterator<Item = f64>,
        buckets: &[u64],
        sum: f64,
    ) -> &mut Self {
        self.family(name, Kind::Histogram, help);
        let (series, mut count) = (format!("{name}_bucket"), 0);
        let bounds = bounds.map(|b| b.to_string()).chain(["+Inf".to_owned()]);
        for (bound, n) in bounds.zip(buckets) {
            count += n;
            self.sample(&series, &[("le", &bound)], count);
        }
        self.sample(&format!("{name}_sum"), &[], sum).sample(&format!("{name}_count"), &[], count)
    }

    /// The document.
    pub fn finish(self) -> String {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped() {
        let mut e = Exposition::new();
        e.family("m", Kind::Gauge, "help").sample("m", &[("a", "x\"\\\n")], 3);
        assert_eq!(e.finish(), "# HELP m help\n# TYPE m gauge\nm{a=\"x\\\"\\\\\\n\"} 3\n");
    }

    #[test]
    fn buckets_include_the_smaller_ones() {
        let mut e = Exposition::new();
        e.histogram("h", "help", [0.5, 1.0].into_iter(), &[2, 0, 1], 7.25);
        let text = e.finish();
        let lines: Vec<_> = text.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "# TYPE h histogram",
                "h_bucket{le=\"0.5\"} 2",
                "h_bucket{le=\"1\"} 2",
                "h_bucket{le=\"+Inf\"} 3",
                "h_sum 7.25",
                "h_count 3",
            ]
        );
    }
}
