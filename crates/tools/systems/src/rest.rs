//! JSON over HTTP, for the addresses `SYSTEM+http://` and `SYSTEM+https://`.

mod login;
#[cfg(test)]
pub(crate) mod mock;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicUsize, Ordering};

use milepost_http::{Client, HttpError, Response};
use milepost_positions::{Address, Cause, Problem};
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::login::Login;
use crate::Context;
use crate::retry::{Attempt, Retries};

/// The options of such an address. `redirects` has further hosts, separated by commas, that may get the login.
pub(crate) const OPTIONS: [&str; 4] = ["ca", "cert", "key", "redirects"];
/// The settings of such a system.
pub(crate) const SETTINGS: &[&str] =
    &["ca", "cert", "key", "redirects", "user", "password", "token", "token-file"];

const ANSWER_BYTES_MAX: u64 = 64 << 20;
const REDIRECTS_MAX: usize = 5;
/// How much of a server's explanation an error repeats.
const REASON_CHARS_MAX: usize = 300;
/// The statuses of a proxy without its server, and of a server that starts or stops.
const UNAVAILABLE: [u16; 3] = [502, 503, 504];
const TOO_MANY_REQUESTS: u16 = 429;

/// Why there is no answer.
struct Failure {
    problem: Problem,
    /// Whether that can pass in a moment. The server may have carried the request out.
    is_transient: bool,
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self { problem, is_transient: false }
    }
}

/// The HTTP interface of a system.
pub(crate) struct Rest {
    client: Client,
    scheme: &'static str,
    /// With their ports.
    hosts: Vec<String>,
    /// The index of the host that answered last. A request begins there, so that a dead host costs one timeout.
    current: AtomicUsize,
    /// The hosts that may get the login, if there is one. An entry without a port covers all ports.
    trusted: Option<Vec<String>>,
    login: Login,
    retries: Retries,
    /// The system's own status for a request that it has not carried out, but may accept soon.
    pub(crate) busy_status: Option<u16>,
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
        let is_encrypted = address.scheme.ends_with("https");
        let mut for_tls = ["ca", "cert", "key"].into_iter().filter(|name| address.option(name).is_some());
        if !is_encrypted && let Some(name) = for_tls.next() {
            let scheme = &address.scheme;
            return Err(Problem::invalid(format!(
                "the option {name} is for TLS, which {scheme}:// does not use; write {scheme}s://"
            )));
        }
        let (tls, login) = (context.tls(address, [None; 3])?, Login::new(address, context, prefix)?);
        let allowed =
            context.value(address, "redirects", None).into_iter().flat_map(|hosts| hosts.split(','));
        let named = hosts.iter().map(String::as_str).chain(allowed);
        let has_login = login.header().is_some() || (is_encrypted && tls.identity.is_some());
        Ok(Self {
            client: Client::new(tls, context.timeout, ANSWER_BYTES_MAX),
            scheme: if is_encrypted { "https" } else { "http" },
            trusted: has_login.then(|| named.map(|host| host.trim().to_ascii_lowercase()).collect()),
            hosts,
            current: AtomicUsize::new(0),
            login,
            retries: Retries::new(context),
            busy_status: None,
        })
    }

    /// Reads a path, which begins with a slash and is encoded already.
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Problem> {
        self.ask("GET", path)
    }

    /// Sends a request that changes nothing, and reads its answer. An empty answer counts as `null`.
    pub(crate) fn ask<T: DeserializeOwned>(&self, method: &str, path: &str) -> Result<T, Problem> {
        let body = success(method, path, self.send(method, path, None, true)?)?;
        // The parser's message could quote a secret in the answer.
        serde_json::from_slice(if body.is_empty() { b"null" } else { &body }).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            Problem::other(format!(
                "the answer to {method} {path} is not the expected JSON (line {line}, column {column}); check the port and the scheme"
            ))
        })
    }

    /// Reads a path whose content is not JSON.
    #[cfg(feature = "pulsar")]
    pub(crate) fn get_raw(&self, path: &str) -> Result<Response, Problem> {
        let mut response = self.send("GET", path, None, true)?;
        let (status, headers) = (response.status, std::mem::take(&mut response.headers));
        Ok(Response { status, headers, body: success("GET", path, response)? })
    }

    /// Sends a request that changes something. It is repeated only if the server has refused it.
    pub(crate) fn change(&self, method: &str, path: &str, body: Option<&Value>) -> Result<(), Problem> {
        success(method, path, self.send(method, path, body, false)?).map(drop)
    }

    fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        is_read: bool,
    ) -> Result<Response, Problem> {
        let body = body.map(|body| body.to_string().into_bytes());
        self.retries.run(|| {
            let answer = self.send_once(method, path, body.as_deref());
            let may_repeat = match &answer {
                Ok(Response { status, .. })
                    if *status == TOO_MANY_REQUESTS || Some(*status) == self.busy_status =>
                {
                    true
                }
                // A proxy also answers like this if it has lost its server after the request.
                Ok(Response { status, .. }) => is_read && UNAVAILABLE.contains(status),
                Err(failure) => is_read && failure.is_transient,
            };
            let answer = answer.map_err(|failure| failure.problem);
            match answer.as_ref().ok().and_then(Response::retry_after) {
                Some(pause) if may_repeat => Attempt::After(answer, pause),
                _ => Attempt::again_if(may_repeat, answer),
            }
        })
    }

    /// Sends a request to the first host that answers, and follows its redirects. Any other status is an answer.
    fn send_once(&self, method: &str, path: &str, body: Option<&[u8]>) -> Result<Response, Failure> {
        let (first, count) = (self.current.load(Ordering::Relaxed), self.hosts.len());
        let (mut failures, mut is_transient) = (Vec::new(), false);
        for tried in 0..count {
            let (index, is_last) = ((first + tried) % count, tried + 1 == count);
            let url = format!("{}://{}{path}", self.scheme, self.hosts[index]);
            // A change goes only to a host that has answered a read, so that it is never sent twice.
            let is_probe = method != "GET" && !is_last;
            let answer = match is_probe {
                true => self.exchange("GET", &url, None),
                false => self.follow(method, url.clone(), body),
            };
            match answer {
                Err(failure) if failure.problem.cause == Cause::Unreachable => {
                    is_transient |= failure.is_transient;
                    failures.push(failure.problem.message);
                }
                Ok(Response { status, .. }) if !is_last && UNAVAILABLE.contains(&status) => {
                    is_transient = true;
                    failures.push(format!("{} answered with the status {status}", self.hosts[index]));
                }
                answer => {
                    self.current.store(index, Ordering::Relaxed);
                    return if is_probe { self.follow(method, url, body) } else { answer };
                }
            }
        }
        Err(Failure { problem: Problem::unreachable(failures.join("; ")), is_transient })
    }

    fn follow(&self, method: &str, mut url: String, body: Option<&[u8]>) -> Result<Response, Failure> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.exchange(method, &url, body)?;
            match response.header("location").filter(|_| matches!(response.status, 307 | 308)) {
                Some(location) => url = self.redirected(&url, location)?,
                None => return Ok(response),
            }
        }
        Err(Problem::other(format!("the server redirected a request more than {REDIRECTS_MAX} times")).into())
    }

    fn exchange(&self, method: &str, url: &str, body: Option<&[u8]>) -> Result<Response, Failure> {
        let send = |authorization: Option<&str>| {
            let mut headers = vec![("accept", "application/json"), ("content-type", "application/json")];
            headers.extend(authorization.map(|value| ("authorization", value)));
            self.client.send(method, url, &headers, body).map_err(|error| match error {
                HttpError::Authorities(_) => Problem::invalid(error.to_string()).into(),
                HttpError::Unreachable { .. } | HttpError::Refused { .. } => Failure {
                    problem: Problem::unreachable(error.to_string()),
                    is_transient: error.is_cut_off(),
                },
            })
        };
        let used = self.login.header();
        let mut response = send(used.as_deref())?;
        if response.status == 401
            && let Some(renewed) = self.login.renewed().filter(|renewed| Some(renewed) != used.as_ref())
        {
            response = send(Some(&renewed))?;
        }
        if response.status >= 400 {
            response.body = self.login.hidden_in(&response.body);
        }
        Ok(response)
    }

    /// The URL that a redirect leads to. It may not drop the encryption, or take the login to a server that the user has not named.
    fn redirected(&self, url: &str, location: &str) -> Result<String, Problem> {
        let scheme = self.scheme;
        if let Some(authority) = authority(scheme, url).filter(|_| location.starts_with('/'))
            && !location.starts_with("//")
        {
            return Ok(format!("{scheme}://{authority}{location}"));
        }
        let Some(authority) = authority(scheme, location).map(str::to_ascii_lowercase) else {
            return Err(Problem::other(format!(
                "the server redirects to an address that is not {scheme}://HOST; check the scheme and the port"
            )));
        };
        let (host, port) = split_port(&authority);
        let port = port.unwrap_or(if scheme == "https" { "443" } else { "80" });
        let covers = |trusted: &String| {
            let (name, only_port) = split_port(trusted);
            let domain = name.strip_prefix('*').filter(|domain| domain.starts_with('.'));
            domain.map_or(name == host, |domain| host.ends_with(domain))
                && only_port.is_none_or(|only| only == port)
        };
        if self.trusted.as_ref().is_some_and(|trusted| !trusted.iter().any(covers)) {
            return Err(Problem::denied(format!(
                "the server redirects to {authority}, which would get the login; allow that with the option redirects={host}"
            )));
        }
        Ok(location.to_owned())
    }
}

/// The host and the port of a URL with this scheme, unless it has a user or a character that parsers may read differently.
fn authority<'a>(scheme: &str, url: &'a str) -> Option<&'a str> {
    let authority = url.strip_prefix(scheme)?.strip_prefix("://")?.split(['/', '?', '#']).next()?;
    let is_plain = authority.chars().all(|one| one.is_ascii_alphanumeric() || "-_.:[]".contains(one));
    (is_plain && !authority.is_empty()).then_some(authority)
}

fn split_port(host: &str) -> (&str, Option<&str>) {
    let split = host.rsplit_once(':').filter(|_| !host.ends_with(']'));
    split.map_or((host, None), |(name, port)| (name, Some(port)))
}

/// The content of a successful answer, or the problem with the server's explanation.
pub(crate) fn success(method: &str, path: &str, response: Response) -> Result<Vec<u8>, Problem> {
    if (200..300).contains(&response.status) {
        return Ok(response.body);
    }
    let answer: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = ["message", "reason"].iter().find_map(|field| answer[field].as_str()?.trim().lines().next());
    let reason = reason.map_or_else(String::new, |reason| {
        let shown = reason.chars().filter(|one| !one.is_control()).take(REASON_CHARS_MAX);
        format!(": {}", shown.collect::<String>())
    });
    let words = format!("{method} {path} got the status {}{reason}", response.status);
    Err(match response.status {
        401 | 403 => Problem::denied(format!("{words}; check the login and its rights")),
        // A page of a proxy or of another program does not show that a reader is gone.
        404 if answer.is_object() => Problem::not_found(words),
        300..=399 | 404 => Problem::other(format!("{words}; check the port and the scheme")),
        status if UNAVAILABLE.contains(&status) => Problem::unreachable(words),
        _ => Problem::other(words),
    })
}
