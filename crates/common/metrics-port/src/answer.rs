//! The response to each request.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use milepost_metrics::{CONTENT_TYPE, Health, Source};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

use crate::body::{Encoding, PageBody};

/// The most responses with metrics at the same time. Each holds a page, and a client may read it slowly.
const PAGES_MAX: usize = 4;

type Answer = Response<Either<Full<Bytes>, PageBody>>;

/// The three pages of one source.
pub(crate) struct Pages {
    source: Arc<dyn Source>,
    free_slots: Arc<Semaphore>,
}

impl Pages {
    pub(crate) fn new(source: Arc<dyn Source>) -> Self {
        Self { source, free_slots: Arc::new(Semaphore::new(PAGES_MAX)) }
    }

    /// Answers on a thread that may block, because the source may wait.
    pub(crate) async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Answer, JoinError> {
        spawn_blocking(move || self.route(&request)).await
    }

    fn route(&self, request: &Request<Incoming>) -> Answer {
        match (request.method(), request.uri().path()) {
            (&Method::GET, "/metrics") => self.metrics(accepted_encoding(request.headers())),
            (&Method::GET, "/livez") => probe(self.source.live()),
            (&Method::GET, "/readyz") => probe(self.source.ready()),
            (_, "/metrics" | "/livez" | "/readyz") => text(StatusCode::METHOD_NOT_ALLOWED, "use GET"),
            _ => text(StatusCode::NOT_FOUND, "use /metrics, /livez or /readyz"),
        }
    }

    fn metrics(&self, encoding: Encoding) -> Answer {
        let Ok(slot) = Arc::clone(&self.free_slots).try_acquire_owned() else {
            return text(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many clients read the metrics at the same time",
            );
        };
        if let Some(parts) = self.source.parts() {
            return page(PageBody::start(parts, encoding, slot), encoding);
        }
        let whole = match self.source.metrics() {
            Ok(whole) => whole,
            Err(why) => return text(StatusCode::SERVICE_UNAVAILABLE, &why),
        };

        let length = whole.len();
        let mut response = page(PageBody::start(whole, encoding, slot), encoding);
        if encoding == Encoding::Identity {
            response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        }
        response
    }
}

fn page(body: PageBody, encoding: Encoding) -> Answer {
    let mut response = Response::new(Either::Right(body));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    if encoding == Encoding::Gzip {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

fn probe(health: Health) -> Answer {
    match health {
        Health::Good(why) => text(StatusCode::OK, &why),
        Health::Bad(why) => text(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

fn text(status: StatusCode, line: &str) -> Answer {
    let mut response = Response::new(Either::Left(Full::from(format!("{line}\n"))));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

fn accepted_encoding(headers: &HeaderMap) -> Encoding {
    if accepts_gzip(headers) { Encoding::Gzip } else { Encoding::Identity }
}

/// Whether the headers of a request accept a response in gzip.
#[must_use]
pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(is_gzip_entry)
}

/// Whether one entry of `Accept-Encoding` accepts gzip. The weight 0, as in `gzip;q=0`, refuses it.
fn is_gzip_entry(entry: &str) -> bool {
    let (coding, parameter) = entry.split_once(';').unwrap_or((entry, ""));
    let weight = parameter.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
    coding.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|weight| weight > 0.0)
}
