//! JSON over HTTP, for the addresses `SYSTEM+http://` and `SYSTEM+https://`.

mod login;
#[cfg(test)]
pub(crate) mod mock;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use milepost_http::{Client, HttpError, Response};
use milepost_positions::{Address, Cause, Problem};
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::login::Login;
use crate::Context;
use crate::retry::{Attempt, Retries};

/// The options of an HTTP address. `redirects` has further hosts, separated by commas, that may get the
/// login.
pub(crate) const OPTIONS: [&str; 4] = ["ca", "cert", "key", "redirects"];
/// The settings that a profile may have for a system with an HTTP interface.
pub(crate) const SETTINGS: &[&str] =
    &["ca", "cert", "key", "redirects", "user", "password", "token", "token-file"];

const ANSWER_BYTES_MAX: u64 = 64 << 20;
const REDIRECTS_MAX: usize = 5;
/// How much of a server's explanation an error repeats.
const REASON_CHARS_MAX: usize = 300;
/// The statuses of a proxy that cannot reach its server, and of a server that starts or stops.
const UNAVAILABLE: [u16; 3] = [502, 503, 504];
const TOO_MANY_REQUESTS: u16 = 429;

/// Whether a request changes anything. The method does not tell, because some systems read with POST.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// Why a request got no answer.
struct Failure {
    problem: Problem,
    /// Whether the cause can pass in a moment. The server may then have carried the request out.
    is_transient: bool,
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self { problem, is_transient: false }
    }
}

/// The HTTP interface of a system.
pub(crate) struct Rest {
    client: Arc<Client>,
    scheme: &'static str,
    /// The hosts of the address, with their ports.
    hosts: Vec<String>,
    /// The index of the host that answered last. A request begins there, so that a dead host costs only one
    /// timeout.
    current: AtomicUsize,
    /// The hosts to which a redirect may take the login. `None` if there is no login to protect.
    trusted: Option<Vec<String>>,
    login: Login,
    retries: Retries,
    /// The system's own status for a request that it has not carried out, but may accept soon.
    pub(crate) busy_status: Option<u16>,
}

impl Rest {
    /// Prepares the access to the hosts of an address, without connecting.
    ///
    /// The login comes from the profile, or from the variables `PREFIX_TOKEN`, `PREFIX_USER` and
    /// `PREFIX_PASSWORD`.
    pub(crate) fn new(
        address: &Address,
        context: &Context,
        default_port: u16,
        prefix: &str,
    ) -> Result<Self, Problem> {
        let hosts = address.hosts_with_ports(default_port);
        if hosts.is_empty() {
            return Err(Problem::invalid(format!(
                "the address has no host; write {}://HOST:PORT",
                address.scheme
            )));
        }

        let is_encrypted = address.scheme.ends_with("https");
        let tls_option = ["ca", "cert", "key"].into_iter().find(|name| address.option(name).is_some());
        if !is_encrypted && let Some(name) = tls_option {
            let scheme = &address.scheme;
            return Err(Problem::invalid(format!(
                "the option {name} is for TLS, which {scheme}:// does not use; write {scheme}s://"
            )));
        }
        let tls = context.tls(address, [None; 3])?;
        let login = Login::new(address, context, prefix)?;

        // A client certificate is a login too.
        let has_login = login.header().is_some() || (is_encrypted && tls.identity.is_some());
        let redirects = context.value(address, "redirects", None);
        let trusted = if has_login { Some(trusted_hosts(&hosts, redirects)) } else { None };

        Ok(Self {
            client: context.http_client(address, tls, ANSWER_BYTES_MAX),
            scheme: if is_encrypted { "https" } else { "http" },
            trusted,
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

    /// Sends a request that changes nothing, and parses its answer. An empty answer counts as `null`.
    pub(crate) fn ask<T: DeserializeOwned>(&self, method: &str, path: &str) -> Result<T, Problem> {
        let response = self.send(method, path, None, Access::Read)?;
        let body = body_or_problem(method, path, response)?;
        let json: &[u8] = if body.is_empty() { b"null" } else { &body };

        // The parser's message is left out, because it could quote a secret in the answer.
        serde_json::from_slice(json).map_err(|error| {
            Problem::other(format!(
                "the answer to {method} {path} is not the expected JSON (line {}, column {}); check the port and the scheme",
                error.line(),
                error.column()
            ))
        })
    }

    /// Reads a path whose content is not JSON, and returns the whole response.
    #[cfg(feature = "pulsar")]
    pub(crate) fn get_raw(&self, path: &str) -> Result<Response, Problem> {
        let mut response = self.send("GET", path, None, Access::Read)?;
        let status = response.status;
        let headers = std::mem::take(&mut response.headers);
        let body = body_or_problem("GET", path, response)?;
        Ok(Response { status, headers, body })
    }

    /// Sends a request that changes something. It is repeated only if the server has clearly refused it.
    pub(crate) fn change(&self, method: &str, path: &str, body: Option<&Value>) -> Result<(), Problem> {
        let response = self.send(method, path, body, Access::Write)?;
        body_or_problem(method, path, response)?;
        Ok(())
    }

    /// Sends a request, and repeats it while that is harmless and may help. A response with any status is a
    /// result.
    fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        access: Access,
    ) -> Result<Response, Problem> {
        let body = body.map(|body| body.to_string().into_bytes());
        let is_read = access == Access::Read;

        self.retries.run(|| {
            let response = match self.send_to_any_host(method, path, body.as_deref()) {
                Ok(response) => response,
                Err(failure) => {
                    return Attempt::again_if(is_read && failure.is_transient, Err(failure.problem));
                }
            };

            // After a refusal, the server has not carried the request out, so even a write may be repeated.
            let is_refused =
                response.status == TOO_MANY_REQUESTS || Some(response.status) == self.busy_status;
            // A proxy also gives these statuses if it has lost its server after the request, so only a read
            // may be repeated.
            let is_unavailable = UNAVAILABLE.contains(&response.status);
            let may_repeat = is_refused || (is_read && is_unavailable);
            if !may_repeat {
                return Attempt::Done(Ok(response));
            }

            match response.retry_after() {
                Some(pause) => Attempt::After(Ok(response), pause),
                None => Attempt::Again(Ok(response)),
            }
        })
    }

    /// Sends a request to the first host that is available, and follows its redirects.
    fn send_to_any_host(&self, method: &str, path: &str, body: Option<&[u8]>) -> Result<Response, Failure> {
        let first = self.current.load(Ordering::Relaxed);
        let host_count = self.hosts.len();
        let mut messages = Vec::new();
        let mut is_transient = false;

        for tried in 0..host_count {
            let index = (first + tried) % host_count;
            let host = &self.hosts[index];
            let is_last_host = tried + 1 == host_count;
            let url = format!("{}://{host}{path}", self.scheme);

            // A change must never go to two hosts. So while other hosts are left, a GET first tests whether
            // this host answers.
            let needs_test = method != "GET" && !is_last_host;
            let answer = if needs_test {
                self.send_with_login("GET", &url, None)
            } else {
                self.send_following_redirects(method, url.clone(), body)
            };

            match answer {
                Err(failure) if failure.problem.cause == Cause::Unreachable => {
                    is_transient |= failure.is_transient;
                    messages.push(failure.problem.message);
                }
                // Another host may be available. From the last host, such a status is the answer.
                Ok(Response { status, .. }) if !is_last_host && UNAVAILABLE.contains(&status) => {
                    is_transient = true;
                    messages.push(format!("{host} answered with the status {status}"));
                }
                answer => {
                    self.current.store(index, Ordering::Relaxed);
                    return if needs_test {
                        self.send_following_redirects(method, url, body)
                    } else {
                        answer
                    };
                }
            }
        }
        Err(Failure { problem: Problem::unreachable(messages.join("; ")), is_transient })
    }

    /// Sends a request, and follows the redirects that keep its method and its body: 307 and 308.
    fn send_following_redirects(
        &self,
        method: &str,
        mut url: String,
        body: Option<&[u8]>,
    ) -> Result<Response, Failure> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send_with_login(method, &url, body)?;
            let is_redirect = matches!(response.status, 307 | 308);
            match response.header("location") {
                Some(location) if is_redirect => url = self.redirect_target(&url, location)?,
                _ => return Ok(response),
            }
        }
        Err(Problem::other(format!("the server redirected a request more than {REDIRECTS_MAX} times")).into())
    }

    /// Sends a request with the login, and removes the login from the body of an error.
    fn send_with_login(&self, method: &str, url: &str, body: Option<&[u8]>) -> Result<Response, Failure> {
        let authorization = self.login.header();
        let mut response = self.send_once(method, url, body, authorization.as_deref())?;

        // The token may have expired, and its file may have a new token by now.
        if response.status == 401
            && let Some(renewed) = self.login.reload_token()
            && authorization.as_ref() != Some(&renewed)
        {
            response = self.send_once(method, url, body, Some(&renewed))?;
        }

        if response.status >= 400 {
            response.body = self.login.redact(&response.body);
        }
        Ok(response)
    }

    fn send_once(
        &self,
        method: &str,
        url: &str,
        body: Option<&[u8]>,
        authorization: Option<&str>,
    ) -> Result<Response, Failure> {
        let mut headers = vec![("accept", "application/json"), ("content-type", "application/json")];
        if let Some(value) = authorization {
            headers.push(("authorization", value));
        }

        self.client.send(method, url, &headers, body).map_err(|error| match error {
            HttpError::Authorities(_) => Problem::invalid(error.to_string()).into(),
            HttpError::Unreachable { .. } | HttpError::Refused { .. } => {
                Failure { problem: Problem::unreachable(error.to_string()), is_transient: error.is_cut_off() }
            }
        })
    }

    /// Returns the URL to which a redirect from `url` leads.
    /// It refuses a redirect that changes the scheme, or takes the login to a server that the user has not
    /// named.
    fn redirect_target(&self, url: &str, location: &str) -> Result<String, Problem> {
        let scheme = self.scheme;

        // A plain path stays on the same server. A location that begins with two slashes names another
        // server.
        let is_path = location.starts_with('/') && !location.starts_with("//");
        if is_path && let Some(authority) = authority(scheme, url) {
            return Ok(format!("{scheme}://{authority}{location}"));
        }

        let Some(authority) = authority(scheme, location).map(str::to_ascii_lowercase) else {
            return Err(Problem::other(format!(
                "the server redirects to an address that is not {scheme}://HOST; check the scheme and the port"
            )));
        };
        let (host, port) = split_port(&authority);
        let default_port = if scheme == "https" { "443" } else { "80" };
        let port = port.unwrap_or(default_port);

        if let Some(trusted) = &self.trusted
            && !trusted.iter().any(|pattern| matches_host(pattern, host, port))
        {
            return Err(Problem::denied(format!(
                "the server redirects to {authority}, which would get the credentials; allow that with the option redirects={host}"
            )));
        }
        Ok(location.to_owned())
    }
}

/// Returns the hosts of an address and the hosts of its option `redirects`, in lower case.
fn trusted_hosts(hosts: &[String], redirects: Option<&str>) -> Vec<String> {
    let mut trusted: Vec<&str> = hosts.iter().map(String::as_str).collect();
    if let Some(redirects) = redirects {
        trusted.extend(redirects.split(','));
    }
    trusted.into_iter().map(|host| host.trim().to_ascii_lowercase()).collect()
}

/// Whether a pattern such as `broker:8080` or `*.pulsar.svc` covers a host and a port. A pattern without a
/// port covers all ports.
fn matches_host(pattern: &str, host: &str, port: &str) -> bool {
    let (name, required_port) = split_port(pattern);
    let matches_name = match name.strip_prefix('*') {
        Some(domain) if domain.starts_with('.') => host.ends_with(domain),
        _ => name == host,
    };
    matches_name && required_port.is_none_or(|required| required == port)
}

/// Returns the `HOST[:PORT]` of a URL with this scheme.
/// Returns `None` for another scheme, for a user, and for any character that parsers may read differently.
fn authority<'a>(scheme: &str, url: &'a str) -> Option<&'a str> {
    let rest = url.strip_prefix(scheme)?.strip_prefix("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;

    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_.:[]".contains(character);
    if authority.is_empty() || !authority.chars().all(is_plain) {
        return None;
    }
    Some(authority)
}

/// Splits `HOST[:PORT]`. The colons within the brackets of an IPv6 address do not begin a port.
fn split_port(host: &str) -> (&str, Option<&str>) {
    match host.rsplit_once(':') {
        Some((name, port)) if !host.ends_with(']') => (name, Some(port)),
        _ => (host, None),
    }
}

/// Returns the body of a successful response. Any other response becomes a problem with the server's
/// explanation.
fn body_or_problem(method: &str, path: &str, response: Response) -> Result<Vec<u8>, Problem> {
    if (200..300).contains(&response.status) {
        return Ok(response.body);
    }

    let mut message = format!("{method} {path} got the status {}", response.status);
    let answer: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = ["message", "reason"].iter().find_map(|field| answer[field].as_str()?.trim().lines().next());
    if let Some(reason) = reason {
        message.push_str(": ");
        message.extend(reason.chars().filter(|character| !character.is_control()).take(REASON_CHARS_MAX));
    }

    Err(match response.status {
        401 | 403 => Problem::denied(format!("{message}; check the credentials and their permissions")),
        // Only the system's own JSON shows that something is gone. The page of a proxy or of another program
        // does not.
        404 if answer.is_object() => Problem::not_found(message),
        300..=399 | 404 => Problem::other(format!("{message}; check the port and the scheme")),
        status if UNAVAILABLE.contains(&status) => Problem::unreachable(message),
        _ => Problem::other(message),
    })
}
