//! The monitoring endpoints on `-m` (contract/monitoring.md §1).

use crate::jetstream::watch;
use crate::server::Server;
use crate::system::process;
use gust_admin::http::{Answer, TlsSource};
use gust_admin::query::Query;
use gust_admin::seldom::{Seldom, times};
use gust_admin::{Handler, Reply, Request};
use parking_lot::Mutex;
use shared::Shared;
use std::sync::Arc;

pub mod account_detail;
pub mod accountz;
pub mod connz;
pub mod doctorz;
pub mod exchange;
mod exporter;
pub mod gatewayz;
pub mod healthz;
pub mod jsz;
pub mod leafz;
pub mod metrics;
pub mod raftz;
mod root;
mod shared;
pub mod subsz;
pub mod text;
pub mod topology;
pub mod usage;
pub mod varz;

/// Answers monitoring requests.
pub struct Monitor {
    server: Arc<Server>,
    base: String,
    long: Shared,
    unhealthy: Mutex<Seldom>,
}

impl Monitor {
    /// Serves all endpoints below `base` (`/` or e.g. `/nats/mon`).
    pub fn new(server: Arc<Server>, base: &str) -> Arc<Self> {
        let base = base.trim_end_matches('/').to_owned();
        Arc::new(Self { server, base, long: Shared::default(), unhealthy: Mutex::default() })
    }

    fn count(&self, path: &'static str) {
        *self.server.http_requests.lock().entry(path).or_insert(0) += 1;
    }

    async fn answer(&self, request: Request) -> Reply {
        if let Some(clean) = clean(&request.path) {
            let query = if request.query.is_empty() { "" } else { "?" };
            return Reply::redirect(format!("{clean}{query}{}", request.query));
        }
        let path = request.path.as_str();
        let Some(path) = path.strip_prefix(self.base.as_str()) else { return Reply::not_found() };
        // With a base path the root page has no trailing slash.
        let path = match (path, self.base.is_empty()) {
            ("/", true) | ("", false) => "/",
            ("/", false) => return Reply::not_found(),
            (p, _) => p,
        };
        // A probe must not wait for the documents of others.
        if matches!(path, "/" | "/healthz" | "/varz" | "/doctorz") {
            return self.document(path, &request.query).await;
        }
        let key = format!("{path}?{}", request.query);
        self.long.get(key, self.document(path, &request.query)).await
    }

    async fn health(&self, options: &healthz::Options) -> Reply {
        let health = healthz::healthz(&self.server, options).await;
        if health.code != 200
            && let Some(n) = self.unhealthy.lock().happened()
        {
            tracing::warn!("Healthcheck failed: {}{}", health.body, times(n));
        }
        health.reply()
    }

    async fn document(&self, path: &str, query: &str) -> Reply {
        let query = Query::parse(query);
        let result = match path {
            "/" => {
                self.count("/");
                return Reply::html(root::page(&self.server, &self.base).await);
            }
            "/varz" => {
                self.count("/varz");
                Ok(varz::varz(&self.server).await)
            }
            "/connz" => {
                self.count("/connz");
                connz::Options::from_query(&query).and_then(|o| connz::connz(&self.server, &o))
            }
            "/subsz" | "/subscriptionsz" => {
                self.count("/subsz");
                subsz::Options::from_query(&query).and_then(|o| subsz::subsz(&self.server, &o))
            }
            "/accountz" => {
                self.count("/accountz");
                accountz::accountz(&self.server, query.get("acc"))
            }
            "/accstatz" => {
                self.count("/accstatz");
                query.bool("unused").map(|u| accountz::accstatz(&self.server, u, &[]))
            }
            "/jsz" => {
                self.count("/jsz");
                match jsz::Options::from_query(&query) {
                    Ok(o) => jsz::jsz(&self.server, &o).await,
                    Err(e) => Err(e),
                }
            }
            "/healthz" => {
                self.count("/healthz");
                return match healthz::Options::from_query(&query) {
                    Ok(o) => self.health(&o).await,
                    Err(e) => Reply::text(400, e),
                };
            }
            "/routez" => {
                self.count("/routez");
                topology::Subs::from_query(&query).map(|subs| topology::routez(&self.server, subs))
            }
            "/gatewayz" => {
                self.count("/gatewayz");
                gatewayz::Options::from_query(&query).map(|o| gatewayz::gatewayz(&self.server, &o))
            }
            "/leafz" => {
                self.count("/leafz");
                query.bool("subs").map(|subs| leafz::leafz(&self.server, query.get("acc"), subs))
            }
            "/ipqueuesz" => {
                query.bool("all").map(|all| process::queues(&self.server, all, query.get("queues")))
            }
            "/raftz" => {
                return raftz::page(&self.server, query.get("acc"), query.get("group")).await;
            }
            "/doctorz" => Ok(doctorz::doctorz(&watch::report(&self.server))),
            "/debug/vars" => Ok(process::expvarz()),
            "/metrics" => return metrics::metrics(&self.server, &query).await,
            _ => return Reply::not_found(),
        };
        match result {
            Ok(v) => Reply::json(text::pretty(&v)),
            Err(e) => Reply::text(400, e),
        }
    }
}

impl Handler for Monitor {
    fn handle(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move { self.answer(request).await.into() })
    }
}

/// Serves `listeners` until the server stops, on a thread of its own: no document, and
/// nobody who asks for many, keeps clients from being let in.
pub fn serve(
    server: &Arc<Server>,
    listeners: Vec<std::net::TcpListener>,
    tls: Option<TlsSource>,
) -> Result<(), String> {
    let base = &server.options.load().http.base_path;
    let (monitor, stopped) = (Monitor::new(server.clone(), base), server.stopped());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| format!("starting the monitor's runtime: {e}"))?;
    let run = move || {
        runtime.block_on(async {
            for listener in listeners {
                match tokio::net::TcpListener::from_std(listener) {
                    Ok(l) => {
                        tokio::spawn(gust_admin::http::serve(l, monitor.clone(), tls.clone()));
                    }
                    Err(e) => tracing::error!("monitor listener: {e}"),
                }
            }
            stopped.await;
        });
    };
    let thread = std::thread::Builder::new().name("gust-monitor".into()).spawn(run);
    thread.map(drop).map_err(|e| format!("starting the monitor's thread: {e}"))
}

/// `path` without empty, `.` and `..` parts if it has any: what base addresses with a
/// slash at their end lead to.
fn clean(path: &str) -> Option<String> {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    let mut clean = format!("/{}", parts.join("/"));
    if path.ends_with('/') && clean.len() > 1 {
        clean.push('/');
    }
    (clean != path).then_some(clean)
}

#[cfg(test)]
mod tests {
    use super::clean;

    #[test]
    fn only_odd_paths_lead_elsewhere() {
        for path in ["/", "/varz", "/varz/", "/nats/mon/varz", "/a..b/.c"] {
            assert_eq!(clean(path), None, "{path}");
        }
        for (path, to) in [
            ("", "/"),
            ("//", "/"),
            ("//varz", "/varz"),
            ("/./varz", "/varz"),
            ("/varz//", "/varz/"),
            ("/nats/../../varz", "/varz"),
            ("//evil.example/varz", "/evil.example/varz"),
        ] {
            assert_eq!(clean(path).as_deref(), Some(to), "{path}");
        }
    }
}
