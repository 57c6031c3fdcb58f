//! Responses with the headers that all of them have, and refusals.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue, LOCATION};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Cause, Problem};

pub(crate) type Response = hyper::Response<Bytes>;

/// Only the page's own files run, and no other site may frame or read it.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Why a request gets no view.
pub(crate) struct Refusal(pub(crate) StatusCode, pub(crate) String);

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        let status = match problem.cause {
            Cause::Denied => StatusCode::UNAUTHORIZED,
            Cause::Invalid => StatusCode::BAD_REQUEST,
            Cause::Forbidden => StatusCode::FORBIDDEN,
            Cause::NotFound => StatusCode::NOT_FOUND,
            Cause::Busy => StatusCode::SERVICE_UNAVAILABLE,
            Cause::Unreachable | Cause::Failed => StatusCode::BAD_GATEWAY,
        };
        Self(status, problem.message)
    }
}

/// Parses a query or the body of a form.
pub(crate) fn parse<T: DeserializeOwned>(form: &[u8]) -> Result<T, Refusal> {
    serde_urlencoded::from_bytes(form)
        .map_err(|error| Refusal(StatusCode::BAD_REQUEST, format!("invalid request: {error}")))
}

pub(crate) fn forbidden(why: impl Into<String>) -> Refusal {
    Refusal(StatusCode::FORBIDDEN, why.into())
}

pub(crate) fn not_found(what: &str) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, format!("there is nothing at {what}; start from the list"))
}

pub(crate) fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in HEADERS.into_iter().chain([("content-type", content_type)]) {
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

pub(crate) fn text(status: StatusCode, message: &str) -> Response {
    response(status, "text/plain; charset=utf-8", format!("{message}\n").into())
}

pub(crate) fn as_json(status: StatusCode, document: &Value) -> Response {
    response(status, "application/json", format!("{document}\n").into())
}

/// Sends the browser to a relative link, or to the list if the link is no valid header.
pub(crate) fn redirect(link: &str) -> Response {
    let location = HeaderValue::try_from(link).unwrap_or(HeaderValue::from_static("./"));
    let mut response = text(StatusCode::SEE_OTHER, "see other");
    response.headers_mut().insert(LOCATION, location);
    response
}
