//! Responses with the headers that all of them have, and refusals.

use std::io::Write as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::StatusCode;
use hyper::header::{CONTENT_ENCODING, HeaderName, HeaderValue, LOCATION, VARY};
use milepost_metrics_port::accepts_gzip;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Cause, Problem};

pub(crate) type Response = hyper::Response<Bytes>;

pub(crate) const JSON: &str = "application/json";
/// A shorter body fits into one packet anyway.
const COMPRESSED_BYTES_MIN: usize = 1024;
/// The views that can show the secret id of a plan beside text from the request.
const PATHS_WITH_SECRETS: [&str; 4] = ["/plan", "/api/plan", "/apply", "/operation"];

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
    response(status, JSON, json_text(document))
}

/// Returns a document as one line of JSON.
pub(crate) fn json_text(document: &impl Serialize) -> Bytes {
    let mut text = serde_json::to_vec(document).expect("the keys of all documents are strings");
    text.push(b'\n');
    text.into_boxed_slice().into()
}

/// Compresses a response, if the client accepts that and the size gives nothing away.
///
/// A view repeats text of its request. Whoever can choose that text, and sees the size of the encrypted
/// answer, can guess the rest of a compressed view letter by letter (the attack BREACH). So nothing is
/// compressed for a request that another site has caused, and never a view with a secret.
pub(crate) fn compress(request: &hyper::Request<Bytes>, mut response: Response) -> Response {
    let headers = request.headers();
    if response.body().len() < COMPRESSED_BYTES_MIN || PATHS_WITH_SECRETS.contains(&request.uri().path()) {
        return response;
    }
    response.headers_mut().insert(VARY, HeaderValue::from_static("Accept-Encoding, Sec-Fetch-Site"));
    let is_from_other_site =
        headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    if is_from_other_site || !accepts_gzip(headers) {
        return response;
    }

    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response.map(|body| {
        // The rows of a view are so alike that the fastest level is enough.
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        let compressed = encoder.write_all(&body).and_then(|()| encoder.finish());
        compressed.expect("writing to memory does not fail").into()
    })
}

/// Sends the browser to a relative link, or to the list if the link is no valid header.
pub(crate) fn redirect(link: &str) -> Response {
    let location = HeaderValue::try_from(link).unwrap_or(HeaderValue::from_static("./"));
    let mut response = text(StatusCode::SEE_OTHER, "see other");
    response.headers_mut().insert(LOCATION, location);
    response
}
