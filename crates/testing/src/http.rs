//! Reads commands from HTTP/1.1. Pure: bytes in, a command or a refusal out. It is public for the fuzzer.

#![doc(hidden)]

use httparse::Status;
use serde_json::{Map, Value, from_value, json};

use crate::Error;
use crate::command::{Command, Reply};

/// The largest request with its head: about ten thousand reports.
pub const REQUEST_BYTES_MAX: usize = 1 << 20;
const HEADERS_MAX: usize = 64;

const BAD_REQUEST: &str = "400 Bad Request";

/// A status, and the reason in words.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal(&'static str, String);

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(why) => Self(BAD_REQUEST, why),
            Error::Refused(why) => Self("409 Conflict", why),
            Error::Failed(why) => Self("500 Internal Server Error", why),
        }
    }
}

/// What happens to a connection after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Afterwards {
    KeepAlive,
    Close,
}

/// A whole request, or the beginning of an invalid one.
#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    /// Its size.
    pub bytes: usize,
    pub(crate) command: Result<Command, Refusal>,
    pub(crate) afterwards: Afterwards,
}

/// The meaning of the bytes received so far.
#[derive(Debug, PartialEq, Eq)]
pub enum Received {
    /// More bytes must come.
    Partial,
    /// The client waits for `100 Continue` before it sends the body.
    Expecting,
    /// The server can respond.
    Request(Request),
}

/// Reads the first request.
#[must_use]
pub fn read(bytes: &[u8]) -> Received {
    let refusal = match read_valid(&bytes[..bytes.len().min(REQUEST_BYTES_MAX)]) {
        Ok(Received::Partial | Received::Expecting) if bytes.len() >= REQUEST_BYTES_MAX => Refusal(
            "413 Content Too Large",
            format!("the request exceeds {REQUEST_BYTES_MAX} bytes; send smaller ones"),
        ),
        Ok(received) => return received,
        Err(why) => Refusal(BAD_REQUEST, why.to_owned()),
    };
    Received::Request(Request { bytes: bytes.len(), command: Err(refusal), afterwards: Afterwards::Close })
}

fn read_valid(bytes: &[u8]) -> Result<Received, &'static str> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut headers);
    let parsed = head.parse(bytes).map_err(|_| "this port expects HTTP/1.1, without TLS")?;
    let Status::Complete(head_bytes) = parsed else { return Ok(Received::Partial) };
    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        found.map(|header| String::from_utf8_lossy(header.value).to_ascii_lowercase())
    };
    let rest = &bytes[head_bytes..];
    let body = match (header("transfer-encoding").as_deref(), header("content-length")) {
        (Some("chunked"), None) => chunks(rest)?,
        (None, length) => {
            let length =
                length.map_or(Ok(0), |text| text.parse()).map_err(|_| "Content-Length is not a number")?;
            rest.get(..length).map(|body| (body.to_vec(), length))
        }
        _ => return Err("send the body either with Content-Length or in chunks"),
    };
    let Some((body, body_bytes)) = body else {
        let is_expecting = rest.is_empty() && header("expect").is_some();
        return Ok(if is_expecting { Received::Expecting } else { Received::Partial });
    };
    // A web page can make a browser post to this machine. Browsers then always name the origin.
    let command = if header("origin").is_some() {
        Err(Refusal(
            "403 Forbidden",
            "web pages may not control the server; send no Origin header".to_owned(),
        ))
    } else if head.method != Some("POST") {
        Err(Refusal("405 Method Not Allowed", "use POST".to_owned()))
    } else {
        command(head.path.unwrap_or_default(), &body)
    };
    let closes = head.version != Some(1)
        || head.method != Some("POST")
        || header("connection").is_some_and(|value| value.contains("close"));
    let afterwards = if closes { Afterwards::Close } else { Afterwards::KeepAlive };
    Ok(Received::Request(Request { bytes: head_bytes + body_bytes, command, afterwards }))
}

/// A chunked body and its size on the wire, if it is complete.
fn chunks(bytes: &[u8]) -> Result<Option<(Vec<u8>, usize)>, &'static str> {
    const INVALID: &str = "a chunk of the body is invalid";
    let (mut body, mut rest) = (Vec::new(), bytes);
    loop {
        let Status::Complete((line, size)) = httparse::parse_chunk_size(rest).map_err(|_| INVALID)? else {
            return Ok(None);
        };
        let size = usize::try_from(size).map_err(|_| INVALID)?;
        let Some((chunk, after)) = rest[line..].split_at_checked(size).filter(|(_, after)| after.len() >= 2)
        else {
            return Ok(None);
        };
        body.extend_from_slice(chunk);
        rest = after.strip_prefix(b"\r\n").ok_or(INVALID)?;
        if size == 0 {
            return Ok(Some((body, bytes.len() - rest.len())));
        }
    }
}

fn command(path: &str, body: &[u8]) -> Result<Command, Refusal> {
    let invalid =
        |error: serde_json::Error| Refusal(BAD_REQUEST, format!("invalid request to {path}: {error}"));
    let mut body = if body.is_empty() {
        Value::Object(Map::new())
    } else {
        serde_json::from_slice(body).map_err(invalid)?
    };
    if let Some(fields) = body.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    let command = match (path, path.strip_prefix("/faults/")) {
        (_, Some("delay-reports")) => from_value(body).map(Command::DelayReports),
        (_, Some(name)) => from_value(json!({ name: body })).map(Command::Inject),
        ("/processed", _) => {
            from_value(if body.is_array() { body } else { Value::Array(vec![body]) }).map(Command::Processed)
        }
        ("/verdict", _) => from_value(body).map(Command::Verdict),
        ("/reset", _) if body.as_object().is_some_and(Map::is_empty) => Ok(Command::Reset),
        ("/reset", _) => {
            return Err(Refusal(BAD_REQUEST, "/reset removes everything; send no fields".to_owned()));
        }
        _ => {
            return Err(Refusal(
                "404 Not Found",
                format!("unknown path {path}; use /faults/NAME, /processed, /verdict or /reset"),
            ));
        }
    };
    command.map_err(invalid)
}

pub(crate) fn response(result: Result<Reply, Refusal>, afterwards: Afterwards) -> String {
    let (status, body) = match result {
        Ok(Reply::Done | Reply::Progress(_) | Reply::Outcome(_)) => ("200 OK", json!({})),
        Ok(Reply::Text(text)) => ("200 OK", json!({ "text": text })),
        Ok(Reply::Verdict(verdict)) => ("200 OK", json!(verdict)),
        Err(Refusal(status, why)) => (status, json!({ "error": why })),
    };
    let body = format!("{body}\n");
    let close = if afterwards == Afterwards::Close { "Connection: close\r\n" } else { "" };
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n{close}\r\n{body}",
        body.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Fault;

    fn whole(text: &str) -> Request {
        match read(text.as_bytes()) {
            Received::Request(request) => request,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_body_may_arrive_in_parts_with_a_length_or_in_chunks() {
        for rest in [
            "content-length: 8\r\n\r\n{\"ms\":5}",
            "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n7\r\n\"ms\":5}\r\n0\r\n\r\n",
        ] {
            let text = format!("POST /faults/advance-clock HTTP/1.1\r\n{rest}");
            assert!((0..text.len()).all(|end| read(&text.as_bytes()[..end]) == Received::Partial));
            let command = Ok(Command::Inject(Fault::AdvanceClock { ms: 5 }));
            assert_eq!(
                whole(&format!("{text}POST")),
                Request { bytes: text.len(), command, afterwards: Afterwards::KeepAlive }
            );
        }
        assert_eq!(
            read(b"POST / HTTP/1.1\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n"),
            Received::Expecting
        );
    }

    #[test]
    fn web_pages_and_invalid_requests_are_refused() {
        let large = format!(
            "POST /reset HTTP/1.1\r\nContent-Length: 999999999\r\n\r\n{}",
            " ".repeat(REQUEST_BYTES_MAX)
        );
        for (text, status) in [
            ("POST /reset HTTP/1.1\r\nOrigin: null\r\n\r\n", "403"),
            ("GET /reset HTTP/1.1\r\n\r\n", "405"),
            ("POST /reset/ HTTP/1.1\r\n\r\n", "404"),
            ("POST /reset HTTP/1.1\r\nContent-Length: -1\r\n\r\n", "400"),
            ("\0\0\0\x12\0\x12", "400"),
            (&large, "413"),
        ] {
            assert_eq!(&whole(text).command.unwrap_err().0[..3], status);
        }
    }
}
