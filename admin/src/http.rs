//! A small HTTP/1.1 server: hyper reads and writes, a [`Handler`] answers.
//!
//! A body is read only when the handler admits the request by its head, and only as far
//! as it says: who is not known cannot fill memory.

use crate::seldom::{Seldom, times};
use crate::visitors::{Visit, Visitors};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use hyper::body::{Body, Frame, Incoming, SizeHint};
pub use hyper::header;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LOCATION};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// Time a peer has to send its request headers (contract/monitoring.md §1.1).
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Time a peer has to send the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// What was asked.
#[derive(Debug, Clone)]
pub struct Request {
    /// Who asks.
    pub peer: SocketAddr,
    /// `GET`, `POST` …
    pub method: String,
    /// Path as sent, not decoded.
    pub path: String,
    /// Query string without `?`, or empty.
    pub query: String,
    /// Headers.
    pub headers: HeaderMap,
    /// As much of the body as [`Handler::admit`] wanted.
    pub body: Bytes,
}

impl Request {
    /// A header that is text, or empty.
    pub fn header(&self, name: &HeaderName) -> &str {
        self.headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default()
    }
}

/// What is answered.
#[derive(Debug, Clone)]
pub struct Reply {
    /// HTTP status.
    pub status: u16,
    /// `Content-Type`.
    pub content_type: &'static str,
    /// Other headers.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Body.
    pub body: Bytes,
}

impl Reply {
    /// A document in JSON that any page may read.
    pub fn json(body: impl Into<Bytes>) -> Self {
        let any = HeaderValue::from_static("*");
        Self::new(200, "application/json", body).with(header::ACCESS_CONTROL_ALLOW_ORIGIN, any)
    }

    /// Plain text with a status.
    pub fn text(status: u16, body: impl Into<Bytes>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", body)
    }

    /// A page.
    pub fn html(body: impl Into<Bytes>) -> Self {
        Self::new(200, "text/html; charset=utf-8", body)
    }

    /// Sends the client to `location`, with the same method.
    pub fn redirect(location: String) -> Self {
        let reply = Self::text(307, "Temporary Redirect\n");
        match HeaderValue::try_from(location) {
            Ok(to) => reply.with(LOCATION, to),
            Err(_) => Self::not_found(),
        }
    }

    /// An answer without other headers.
    pub fn new(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self { status, content_type, headers: Vec::new(), body: body.into() }
    }

    /// With one more header.
    #[must_use]
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// What unknown paths get.
    pub fn not_found() -> Self {
        Self::text(404, "404 page not found\n")
    }
}

/// A reply, and what follows its body as it comes.
pub struct Response {
    /// The reply.
    pub reply: Reply,
    /// The rest, until the sender is dropped. An empty part breaks the connection, so that what
    /// failed half way does not look whole.
    pub more: Option<mpsc::Receiver<Bytes>>,
}

impl From<Reply> for Response {
    fn from(reply: Reply) -> Self {
        Self { reply, more: None }
    }
}

/// Future of an answer.
pub type Answer = Pin<Box<dyn Future<Output = Response> + Send>>;

/// Answers requests.
pub trait Handler: Send + Sync + 'static {
    /// Looks at the head of a request: how much of its body to read, or why not.
    fn admit(&self, _head: &Request) -> Result<usize, Reply> {
        Ok(0)
    }

    /// Answers one request.
    fn handle(self: Arc<Self>, request: Request) -> Answer;
}

/// TLS for one HTTPS connection.
pub struct Tls {
    /// Certificates and rules.
    pub config: Arc<ServerConfig>,
    /// What else the client's certificates have to pass after the handshake.
    pub check: Option<PeerCheck>,
}

/// Looks at the client's certificates, its own first; the error is for the log.
pub type PeerCheck = Box<
    dyn FnOnce(
            Vec<CertificateDer<'static>>,
        ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>>
        + Send,
>;

/// TLS for HTTPS. Asked for each connection, so that a reload counts;
/// `None` refuses the connection.
pub type TlsSource = Arc<dyn Fn() -> Option<Tls> + Send + Sync>;

/// Serves `listener`, over TLS if there is a source of certificates, until the
/// future is dropped. Who takes answers slowly, or says nothing, is let go when others
/// need the room; see [`crate::visitors`].
pub async fn serve(listener: TcpListener, handler: Arc<impl Handler>, tls: Option<TlsSource>) {
    let visitors = Visitors::default();
    let mut refused = Seldom::default();
    loop {
        let (socket, peer) = match listener.accept().await {
            Ok(s) => s,
            Err(e) => {
                // Out of file descriptors, most likely: wait, do not spin.
                if let Some(n) = refused.happened() {
                    tracing::error!("accepting an HTTP connection: {e}{}", times(n));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let visit = visitors.enter();
        let (handler, here) = (handler.clone(), visit.clone());
        let tls = tls.as_ref().map(|source| source());
        let task = tokio::spawn(async move {
            match tls {
                None => connection(socket, peer, handler, &here).await,
                Some(Some(tls)) => encrypted(socket, peer, handler, tls, &here).await,
                Some(None) => {}
            }
        });
        visit.ends_with(task.abort_handle());
    }
}

async fn encrypted(
    socket: TcpStream,
    peer: SocketAddr,
    handler: Arc<impl Handler>,
    tls: Tls,
    visit: &Visit,
) {
    let handshake = tokio_rustls::TlsAcceptor::from(tls.config).accept(socket);
    let stream = match tokio::time::timeout(HEADER_TIMEOUT, handshake).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(e)) => return tracing::debug!("{peer}: HTTPS handshake failed: {e}"),
        Err(_) => return tracing::debug!("{peer}: HTTPS handshake took too long"),
    };
    if let Some(check) = tls.check {
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        if let Err(e) = check(certificates).await {
            return tracing::error!("{peer}: HTTPS client refused: {e}");
        }
    }
    connection(stream, peer, handler, visit).await;
}

async fn connection(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    peer: SocketAddr,
    handler: Arc<impl Handler>,
    visit: &Visit,
) {
    let service = service_fn(move |r: hyper::Request<Incoming>| {
        let (handler, visit) = (handler.clone(), visit.clone());
        async move {
            let mut response = match read(&*handler, peer, r).await {
                Ok(request) => handler.handle(request).await,
                Err(refusal) => refusal.into(),
            };
            response.reply.body = visit.hold(response.reply.body);
            Ok::<_, Infallible>(put_together(response))
        }
    });
    let result = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(socket), service)
        .await;
    if let Err(e) = result {
        tracing::debug!("{peer}: HTTP connection ended: {e}");
    }
}

/// Takes a request in, with its body if the handler wants one.
async fn read(
    handler: &impl Handler,
    peer: SocketAddr,
    r: hyper::Request<Incoming>,
) -> Result<Request, Reply> {
    let (head, body) = r.into_parts();
    let mut request = Request {
        peer,
        method: head.method.to_string(),
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: head.headers,
        body: Bytes::new(),
    };
    let limit = handler.admit(&request)?;
    if limit > 0 && !body.is_end_stream() {
        let read = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, limit).collect());
        let read = read.await.map_err(|_| Reply::text(408, "The body took too long\n"))?;
        let too_large = |_| Reply::text(413, format!("The body is larger than {limit} bytes\n"));
        request.body = read.map_err(too_large)?.to_bytes();
    }
    Ok(request)
}

/// A body that is there, and then what comes.
struct Content {
    there: Bytes,
    more: Option<mpsc::Receiver<Bytes>>,
}

impl Body for Content {
    type Data = Bytes;
    type Error = &'static str;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if !self.there.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.there)))));
        }
        match &mut self.more {
            Some(more) => more.poll_recv(cx).map(|part| {
                part.map(|p| if p.is_empty() { Err("given up") } else { Ok(Frame::data(p)) })
            }),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.there.is_empty() && self.more.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match self.more {
            Some(_) => SizeHint::default(),
            None => SizeHint::with_exact(self.there.len() as u64),
        }
    }
}

fn put_together(Response { reply, more }: Response) -> hyper::Response<Content> {
    let mut r = hyper::Response::new(Content { there: reply.body, more });
    *r.status_mut() = StatusCode::from_u16(reply.status).unwrap_or(StatusCode::OK);
    r.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(reply.content_type));
    r.headers_mut().extend(reply.headers);
    r
}
