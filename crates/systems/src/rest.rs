//! JSON over HTTP, for the addresses `SYSTEM+http://` and `SYSTEM+https://`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_http::{Client, HttpError, Response};
use milepost_positions::{Address, Problem};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Context;

/// The options of such an address. `redirects` has further hosts, separated by commas, that may get the login.
pub(crate) const OPTIONS: [&str; 4] = ["ca", "cert", "key", "redirects"];
/// The settings of such a system.
pub(crate) const SETTINGS: &[&str] =
    &["ca", "cert", "key", "redirects", "user", "password", "token", "token-file"];

const ANSWER_BYTES_MAX: u64 = 64 << 20;
const REDIRECTS_MAX: usize = 5;
/// How much of a server's explanation an error repeats.
const REASON_CHARS_MAX: usize = 300;

/// The HTTP interface of a system.
pub(crate) struct Rest {
    client: Client,
    scheme: &'static str,
    /// With their ports. A read tries them in order.
    hosts: Vec<String>,
    /// The hosts that the user has named, without ports.
    trusted: Vec<String>,
    authorization: Option<String>,
}

impl Rest {
    /// The login comes from the profile, or from the variables `PREFIX_TOKEN`, `PREFIX_USER` and `PREFIX_PASSWORD`.
    pub(crate) fn new(
        address: &Address,
        context: &Context,
        default_port: u16,
        prefix: &str,
    ) -> Result<Self, Problem> {
        let hosts = address.hosts_with(default_port);
        if hosts.is_empty() {
            return Err(Problem::invalid(format!(
                "the address has no host; write {}://HOST:PORT",
                address.scheme
            )));
        }
        let value = |name: &str| {
            context.value(address, name, Some(&format!("{prefix}_{}", name.to_ascii_uppercase())))
        };
        let token = match context.file(address, "token-file", None)? {
            Some(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            None => value("token").map(str::to_owned),
        };
        let basic = |user: &str| {
            format!("Basic {}", BASE64.encode(format!("{user}:{}", value("password").unwrap_or_default())))
        };
        let user = address.user.as_deref().or_else(|| value("user"));
        let allowed =
            context.value(address, "redirects", None).into_iter().flat_map(|hosts| hosts.split(','));
        Ok(Self {
            client: Client::new(context.tls(address, [None; 3])?, context.timeout, ANSWER_BYTES_MAX),
            scheme: if address.scheme.ends_with("https") { "https" } else { "http" },
            trusted: hosts.iter().map(String::as_str).chain(allowed).map(without_port).collect(),
            hosts,
            authorization: token.map(|token| format!("Bearer {}", token.trim())).or_else(|| user.map(basic)),
        })
    }

    /// Reads a path, which begins with a slash and is encoded already.
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Problem> {
        let body = success("GET", path, self.send("GET", path, None)?)?;
        // The parser's message could quote a secret in the answer.
        serde_json::from_slice(if body.is_empty() { b"null" } else { &body }).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            Problem::other(format!(
                "the answer to GET {path} is not the expected JSON (line {line}, column {column}); check the port and the scheme"
            ))
        })
    }

    /// Sends a request that changes something, once.
    pub(crate) fn change(&self, method: &str, path: &str, body: Option<&Value>) -> Result<(), Problem> {
        success(method, path, self.send(method, path, body)?).map(drop)
    }

    /// Sends a request, and follows its redirects. Any other status is an answer.
    pub(crate) fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Response, Problem> {
        let body = body.map(|body| body.to_string().into_bytes());
        let at = |host: &String, method, body| {
            self.follow(method, format!("{}://{host}{path}", self.scheme), body)
        };
        let (last, others) = self.hosts.split_last().expect("there is a host");
        for host in others {
            // A change goes only to a host that has answered a read, so that it is never sent twice.
            match at(host, "GET", None) {
                Err(problem) if problem.cause == milepost_positions::Cause::Unreachable => {}
                answer if method == "GET" => return answer,
                _ => return at(host, method, body.as_deref()),
            }
        }
        at(last, method, body.as_deref())
    }

    fn follow(&self, method: &str, mut url: String, body: Option<&[u8]>) -> Result<Response, Problem> {
        let mut headers = vec![("accept", "application/json"), ("content-type", "application/json")];
        headers.extend(self.authorization.as_deref().map(|value| ("authorization", value)));
        for _ in 0..=REDIRECTS_MAX {
            let response = self.client.send(method, &url, &headers, body).map_err(|error| match error {
                HttpError::Authorities(_) => Problem::invalid(error.to_string()),
                HttpError::Unreachable { .. } | HttpError::Refused { .. } => {
                    Problem::unreachable(error.to_string())
                }
            })?;
            match response.header("location").filter(|_| matches!(response.status, 307 | 308)) {
                Some(location) => url = self.checked(location)?,
                None => return Ok(response),
            }
        }
        Err(Problem::other(format!("the server redirected a request more than {REDIRECTS_MAX} times")))
    }

    /// A redirect may not drop the encryption, or take the login to a host that the user has not named.
    fn checked(&self, location: &str) -> Result<String, Problem> {
        let rest = location.strip_prefix(self.scheme).and_then(|rest| rest.strip_prefix("://"));
        let authority =
            rest.and_then(|rest| rest.split(['/', '?', '#']).next()).filter(|host| !host.contains('@'));
        let Some(host) = authority.map(without_port) else {
            return Err(Problem::other(format!(
                "the server redirects to an address that is not {}://HOST",
                self.scheme
            )));
        };
        let covers = |trusted: &String| match trusted.strip_prefix('*') {
            Some(suffix) => suffix.starts_with('.') && host.ends_with(suffix),
            None => *trusted == host,
        };
        if self.authorization.is_some() && !self.trusted.iter().any(covers) {
            return Err(Problem::denied(format!(
                "the server redirects to {host}, which would get the login; allow that with the option redirects={host}"
            )));
        }
        Ok(location.to_owned())
    }
}

fn without_port(host: &str) -> String {
    host.rsplit_once(':').filter(|_| !host.ends_with(']')).map_or(host, |(name, _)| name).to_ascii_lowercase()
}

/// The content of a successful answer, or the problem with the server's explanation.
pub(crate) fn success(method: &str, path: &str, response: Response) -> Result<Vec<u8>, Problem> {
    if (200..300).contains(&response.status) {
        return Ok(response.body);
    }
    let answer: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = ["message", "reason"].iter().find_map(|field| answer[field].as_str()?.trim().lines().next());
    let reason = reason.map_or_else(String::new, |reason| {
        format!(": {}", reason.chars().take(REASON_CHARS_MAX).collect::<String>())
    });
    let words = format!("{method} {path} got the status {}{reason}", response.status);
    Err(match response.status {
        401 | 403 => Problem::denied(format!("{words}; check the login and its rights")),
        404 => Problem::not_found(words),
        _ => Problem::other(words),
    })
}
