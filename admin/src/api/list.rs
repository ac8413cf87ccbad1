//! Lists: filtered, sorted and cut the same way everywhere.

use crate::problem::Problem;
use crate::query::Query;
use crate::time;
use serde_json::{Map, Value, json};
use std::cmp::Ordering;

/// Rows on a page unless asked otherwise.
const DEFAULT: i64 = 50;
/// Most rows on a page.
const MOST: i64 = 500;

/// A row of a long list, which is described one column at a time.
pub trait Columns {
    /// The columns that a search looks at.
    const TEXTS: &'static [&'static str];
    /// The others.
    const OTHERS: &'static [&'static str];

    /// The value of a column; `null` for a name that is none.
    fn column(&self, name: &str) -> Value;

    /// All columns.
    fn names() -> impl Iterator<Item = &'static str> {
        Self::TEXTS.iter().chain(Self::OTHERS).copied()
    }

    /// The whole row.
    fn describe(&self) -> Value {
        Self::names().map(|name| (name, self.column(name))).collect()
    }
}

/// Which rows of a list are wanted.
#[derive(Debug, Default)]
pub struct List {
    text: String,
    sort: String,
    descending: bool,
    skip: usize,
    take: usize,
    fields: String,
    partial: Vec<String>,
}

impl List {
    /// Reads `q`, `sort`, `fields`, `limit` and `cursor`.
    pub fn new(query: &Query) -> Result<Self, Problem> {
        let number = |key: &str| query.int(key).map_err(Problem::invalid);
        let (limit, cursor) = (number("limit")?, number("cursor")?);
        if !(0..=MOST).contains(&limit) || cursor < 0 {
            return Err(Problem::invalid(format!("limit has to be between 1 and {MOST}")));
        }
        let sort = query.get("sort");
        Ok(Self {
            text: query.get("q").to_lowercase(),
            sort: sort.trim_start_matches('-').to_owned(),
            descending: sort.starts_with('-'),
            skip: cursor as usize,
            take: if limit == 0 { DEFAULT } else { limit } as usize,
            fields: query.get("fields").to_owned(),
            partial: Vec::new(),
        })
    }

    /// These servers did not answer.
    pub fn without(self, partial: &[String]) -> Self {
        Self { partial: partial.to_vec(), ..self }
    }

    /// The page of `rows`, which come in the order that holds without `sort`.
    pub fn page(&self, rows: Vec<Value>) -> Result<Map<String, Value>, Problem> {
        self.page_of_some(rows, 0)
    }

    /// The same where `rows` are the [`List::head`]s of lists with `total` rows that match.
    pub fn page_of_some(
        &self,
        rows: Vec<Value>,
        total: usize,
    ) -> Result<Map<String, Value>, Problem> {
        let (rows, matching) = self.head(rows)?;
        Ok(self.cut(rows.into_iter().skip(self.skip).collect(), total.max(matching)))
    }

    /// The rows up to the end of the page, and how many match.
    pub fn head(&self, mut rows: Vec<Value>) -> Result<(Vec<Value>, usize), Problem> {
        if !self.text.is_empty() {
            rows.retain(|row| contains(row, &self.text));
        }
        if !self.sort.is_empty() {
            if !rows.is_empty() && rows.iter().all(|row| row.get(&self.sort).is_none()) {
                return Err(Problem::invalid(format!("{} is nothing to sort by", self.sort)));
            }
            rows.sort_by(|a, b| self.order(&a[&self.sort], &b[&self.sort]));
        }
        let total = rows.len();
        rows.truncate(self.skip.saturating_add(self.take));
        Ok((rows, total))
    }

    /// The page of a long list, of whose other rows only the columns are made that are searched
    /// or sorted by.
    pub fn page_of<T: Columns>(&self, mut rows: Vec<T>) -> Result<Map<String, Value>, Problem> {
        if !self.text.is_empty() {
            rows.retain(|row| T::TEXTS.iter().any(|name| contains(&row.column(name), &self.text)));
        }
        if !self.sort.is_empty() && !T::names().any(|name| name == self.sort) {
            return Err(Problem::invalid(format!("{} is nothing to sort by", self.sort)));
        }
        let mut keyed: Vec<_> = rows.iter().map(|row| (row.column(&self.sort), row)).collect();
        keyed.sort_by(|a, b| self.order(&a.0, &b.0));
        let page = keyed.iter().skip(self.skip).take(self.take);
        Ok(self.cut(page.map(|(_, row)| row.describe()).collect(), rows.len()))
    }

    fn order(&self, a: &Value, b: &Value) -> Ordering {
        if self.descending { compare(b, a) } else { compare(a, b) }
    }

    /// The page with these items of so many.
    fn cut(&self, mut items: Vec<Value>, total: usize) -> Map<String, Value> {
        if !self.fields.is_empty() {
            for item in items.iter_mut().filter_map(Value::as_object_mut) {
                item.retain(|key, _| self.fields.split(',').any(|field| field == key));
            }
        }
        let end = self.skip.saturating_add(self.take);
        let next = (end < total).then(|| end.to_string());
        let page = json!({
            "items": items, "next_cursor": next, "total": total, "as_of": time::written(time::now()),
            "partial": self.partial,
        });
        match page {
            Value::Object(page) => page,
            _ => Map::new(),
        }
    }
}

/// Whether one of the texts in a row contains `text`, which is in lower case.
fn contains(row: &Value, text: &str) -> bool {
    match row {
        Value::String(s) => s.to_lowercase().contains(text),
        Value::Array(all) => all.iter().any(|v| contains(v, text)),
        Value::Object(all) => all.values().any(|v| contains(v, text)),
        _ => false,
    }
}

/// What is unknown comes first, so that it is last where the largest are wanted.
fn compare(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => {
            a.as_f64().partial_cmp(&b.as_f64()).unwrap_or(Ordering::Equal)
        }
        (Value::String(a), Value::String(b)) => {
            let [x, y] = [a, b].map(|text| text.bytes().map(|c| c.to_ascii_lowercase()));
            x.cmp(y).then_with(|| a.cmp(b))
        }
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::Null, Value::Null) => Ordering::Equal,
        (Value::Null, _) => Ordering::Less,
        (_, Value::Null) => Ordering::Greater,
        _ => Ordering::Equal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(query: &str, rows: &[Value]) -> (Vec<String>, Value) {
        let page = List::new(&Query::parse(query)).unwrap().page(rows.to_vec()).unwrap();
        let items = page["items"].as_array().unwrap();
        let names = items.iter().map(|i| i["name"].as_str().unwrap().to_owned()).collect();
        (names, page["next_cursor"].clone())
    }

    #[test]
    fn a_list_is_filtered_sorted_and_cut() {
        let rows = [("b", Some(2)), ("A", None), ("c", Some(10)), ("bb", Some(1))]
            .map(|(name, n)| json!({ "name": name, "n": n, "subjects": ["x.>", name] }));
        assert_eq!(names("sort=name", &rows).0, ["A", "b", "bb", "c"]);
        assert_eq!(names("sort=-n", &rows).0, ["c", "b", "bb", "A"]);
        assert_eq!(names("q=B", &rows).0, ["b", "bb"]);
        assert_eq!(names("limit=3", &rows), (vec!["b".into(), "A".into(), "c".into()], "3".into()));
        assert_eq!(names("limit=3&cursor=3", &rows), (vec!["bb".into()], Value::Null));
        assert!(List::new(&Query::parse("limit=501")).is_err());
    }

    /// A name, and how often the column was made that nobody searches or sorts by.
    struct Row<'a>(&'a str, &'a std::cell::Cell<u32>);

    impl Columns for Row<'_> {
        const TEXTS: &'static [&'static str] = &["name"];
        const OTHERS: &'static [&'static str] = &["dear"];

        fn column(&self, name: &str) -> Value {
            self.1.set(self.1.get() + u32::from(name == "dear"));
            self.0.into()
        }
    }

    #[test]
    fn of_a_long_list_only_the_page_is_described() {
        let made = std::cell::Cell::new(0);
        let page = |query: &str| {
            let rows = ["ab", "c", "Bb", "b"].map(|name| Row(name, &made));
            List::new(&Query::parse(query)).unwrap().page_of(Vec::from(rows))
        };
        let found = page("q=b&sort=-name&limit=1&fields=name").unwrap();
        assert_eq!([&found["items"], &found["total"]], [&json!([{ "name": "Bb" }]), &json!(3)]);
        assert_eq!(made.get(), 1);
        assert!(page("sort=size").is_err());
    }
}
