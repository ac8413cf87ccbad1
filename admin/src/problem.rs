//! Errors of the API as `application/problem+json` (RFC 9457).

use crate::http::{Reply, header};
use hyper::header::HeaderValue;
use serde_json::{Value, json};

/// What kind of error it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The request says something that cannot be.
    Validation,
    /// Nobody is logged in.
    Unauthenticated,
    /// The role does not allow it.
    Forbidden,
    /// The request came from another site.
    CrossSite,
    /// There is no such thing.
    NotFound,
    /// The path exists, the method does not.
    Method,
    /// The name is taken.
    NameInUse,
    /// Something has to be there first.
    Prerequisite,
    /// It is decided elsewhere, in the configuration for example.
    ManagedElsewhere,
    /// It changed since it was looked at.
    EtagMismatch,
    /// The name of what goes was not given.
    Confirmation,
    /// It has to be said what is changed.
    PreconditionRequired,
    /// Too often.
    TooManyRequests,
    /// JetStream refused it.
    JetStream,
    /// The server has a fault.
    Internal,
    /// Nobody answered in time.
    NoAnswer,
    /// It was fixed when it was made.
    ImmutableField,
    /// Nothing is changed while the cluster is archived.
    Archived,
    /// Too few servers are there to decide.
    NoQuorum,
}

impl Kind {
    fn facts(self) -> (&'static str, u16, &'static str) {
        match self {
            Self::Validation => ("validation", 400, "The request is not valid"),
            Self::Unauthenticated => ("unauthenticated", 401, "Log in first"),
            Self::Forbidden => ("forbidden", 403, "Your role does not allow this"),
            Self::CrossSite => ("cross-site", 403, "The request came from another site"),
            Self::NotFound => ("not-found", 404, "There is no such thing"),
            Self::Method => ("method", 405, "The method does not fit"),
            Self::NameInUse => ("name-in-use", 409, "The name is taken"),
            Self::Prerequisite => ("prerequisite", 409, "Something is missing"),
            Self::ManagedElsewhere => ("managed-elsewhere", 409, "This is decided elsewhere"),
            Self::EtagMismatch => ("etag-mismatch", 412, "It changed in the meantime"),
            Self::Confirmation => ("confirmation", 422, "Confirm with the name"),
            Self::PreconditionRequired => {
                ("precondition-required", 428, "Say which state is changed")
            }
            Self::TooManyRequests => ("too-many-requests", 429, "Too many attempts"),
            Self::JetStream => ("jetstream", 400, "JetStream refused it"),
            Self::Internal => ("internal", 500, "The server could not do it"),
            Self::ImmutableField => ("immutable-field", 409, "This cannot be changed"),
            Self::Archived => ("archived", 423, "The cluster is archived"),
            Self::NoQuorum => ("no-quorum", 503, "The cluster cannot decide"),
            Self::NoAnswer => ("no-answer", 504, "Nobody answered in time"),
        }
    }
}

/// An error with its reason and remedy.
#[derive(Debug, Clone)]
pub struct Problem {
    kind: Kind,
    status: u16,
    detail: String,
    js_code: Option<u64>,
    retry_after_s: Option<u64>,
}

impl Problem {
    /// A problem; `detail` names the object and what to do.
    pub fn new(kind: Kind, detail: impl Into<String>) -> Self {
        let (_, status, _) = kind.facts();
        Self { kind, status, detail: detail.into(), js_code: None, retry_after_s: None }
    }

    /// A request that says something that cannot be.
    pub fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Kind::Validation, detail)
    }

    /// Something that is not there.
    pub fn missing(detail: impl Into<String>) -> Self {
        Self::new(Kind::NotFound, detail)
    }

    /// What JetStream answered instead: `{code, err_code, description}`.
    pub fn jetstream(error: &Value) -> Self {
        let (code, err_code) = (error["code"].as_u64(), error["err_code"].as_u64());
        let detail = error["description"].as_str().unwrap_or("no reason given");
        let kind = match (code, err_code) {
            (Some(404), _) => Kind::NotFound,
            (_, Some(10057)) if detail == "no message found" => Kind::NotFound,
            // Stream and consumer names in use.
            (_, Some(10058 | 10148)) => Kind::NameInUse,
            _ => Kind::JetStream,
        };
        let status = code.and_then(|c| u16::try_from(c).ok()).filter(|c| (400..600).contains(c));
        let mut problem = Self::new(kind, detail);
        // JetStream says 500 also of most that is wrong with a request.
        if kind == Kind::JetStream && status != Some(500) {
            problem.status = status.unwrap_or(problem.status);
        }
        problem.js_code = err_code;
        problem
    }

    /// Says when to try again.
    #[must_use]
    pub fn retry_after(mut self, seconds: u64) -> Self {
        self.retry_after_s = Some(seconds);
        self
    }

    /// Whether the change may still be made.
    pub fn is_undecided(&self) -> bool {
        self.kind == Kind::NoQuorum && self.retry_after_s.is_none()
    }

    /// The reason.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// The number of JetStream's error, if it is one.
    pub fn js_code(&self) -> Option<u64> {
        self.js_code
    }

    /// The answer to the request of this number.
    pub fn reply(&self, request: u64) -> Reply {
        let (slug, _, title) = self.kind.facts();
        let mut body = json!({
            "type": format!("urn:gust:problem:{slug}"),
            "title": title,
            "status": self.status,
            "detail": self.detail,
            "instance": format!("urn:gust:request:{request}"),
        });
        if let Some(code) = self.js_code {
            body["js_code"] = code.into();
        }
        let mut reply = Reply::new(self.status, "application/problem+json", "");
        if let Some(seconds) = self.retry_after_s {
            body["retry_after_s"] = seconds.into();
            reply = reply.with(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        reply.body = body.to_string().into();
        reply
    }
}
