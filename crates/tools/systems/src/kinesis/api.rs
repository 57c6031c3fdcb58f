//! Signed JSON calls to Kinesis and DynamoDB, within their limits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use milepost_aws::{Endpoints, Keys, Scope, Search};
use milepost_client::{Lease, Renewed};
use milepost_http::{Client, HttpError, Response};
use milepost_positions::{Address, Problem};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Context;
use crate::retry::{Attempt, Retries};

/// GetRecords returns up to 10 MiB, in Base64.
const ANSWER_BYTES_MAX: u64 = 16 << 20;
/// All readers of a shard share five reads a second. This process takes at most two.
pub(super) const READ_INTERVAL: Duration = Duration::from_millis(500);
/// A shard gives 2 MiB a second, and after a large read it refuses reads until it has regained that capacity.
/// The rate is applied to whole answers, which are a third larger than their data. That leaves a margin.
const ANSWER_BYTES_PER_SECOND: f64 = (2 << 20) as f64;
/// The most calls that a command has in flight for the shards and tables of a region.
pub(super) const CALLS_AT_ONCE: usize = 32;
/// Once this many calls have found the service unreachable, the remaining ones fail without waiting for it.
pub(super) const UNANSWERED_MAX: usize = 1;
/// How much of a server's explanation an error repeats.
const REASON_CHARS_MAX: usize = 400;
const THROTTLED: [&str; 5] = [
    "ProvisionedThroughputExceededException",
    "ThrottlingException",
    "LimitExceededException",
    "RequestLimitExceeded",
    "KMSThrottlingException",
];
const TRANSIENT_STATUSES: [u16; 5] = [429, 500, 502, 503, 504];
const WRONG_KEYS: [&str; 3] =
    ["ExpiredTokenException", "UnrecognizedClientException", "InvalidSignatureException"];

/// When each shard may next be read. Several addresses of a command can name one stream.
static NEXT_READS: Mutex<BTreeMap<String, Arc<Mutex<Instant>>>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy, Debug)]
pub(super) enum Call<'a> {
    DynamoDb(&'a str),
    Kinesis(&'a str),
    /// GetRecords, for the shard with this unique name.
    Read(&'a str),
}

impl<'a> Call<'a> {
    pub(super) const fn action(self) -> &'a str {
        match self {
            Self::DynamoDb(action) | Self::Kinesis(action) => action,
            Self::Read(_) => "GetRecords",
        }
    }
}

/// A problem, with AWS's name for it.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// A name such as `InvalidArgumentException`. It is empty if AWS has not named the problem.
    pub(super) kind: String,
    pub(super) problem: Problem,
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self { kind: String::new(), problem }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        failure.problem
    }
}

/// Kinesis and DynamoDB in one region.
pub(super) trait Service: Send + Sync {
    fn send(&self, call: Call<'_>, request: &Value) -> Result<Vec<u8>, Failure>;
}

/// Sends a request, and parses its answer.
pub(super) fn ask<T: DeserializeOwned>(
    service: &dyn Service,
    call: Call<'_>,
    request: &Value,
) -> Result<T, Failure> {
    let body = service.send(call, request)?;

    // The parser's message is left out, because it could quote a record.
    serde_json::from_slice(&body).map_err(|_| {
        let action = call.action();
        Problem::other(format!("the answer to {action} is not the expected JSON; check the endpoint")).into()
    })
}

/// The real services, over HTTP.
pub(super) struct Aws {
    client: Arc<Client>,
    region: String,
    kinesis_url: String,
    dynamo_db_url: String,
    keys: Renewed<Keys>,
    timeout: Duration,
    retries: Retries,
}

impl Aws {
    pub(super) fn new(address: &Address, context: &Context) -> Result<Self, Problem> {
        let region = address.hosts.to_ascii_lowercase();
        let is_region =
            region.contains('-') && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_region {
            return Err(Problem::invalid(format!(
                "{region:?} is not a region; write kcl://eu-west-1/TABLE?stream=NAME, and name another server with &endpoint=URL"
            )));
        }
        let tls = context.tls(address, [Some("AWS_CA_BUNDLE"), None, None])?;

        let setting = |name| context.value(address, name, None);
        let configured_keys = match (setting("access-key-id"), setting("secret-access-key")) {
            (Some(id), Some(secret)) => Some(Keys::new(id, secret, setting("session-token"))),
            (None, None) => None,
            _ => {
                return Err(Problem::invalid(
                    "set both kinesis.access-key-id and kinesis.secret-access-key, or neither",
                ));
            }
        };
        let search = Search {
            profile: setting("profile").map(str::to_owned),
            region: Some(region.clone()),
            tls: tls.clone(),
        };

        Ok(Self {
            client: context.http_client(address, tls, ANSWER_BYTES_MAX),
            kinesis_url: endpoint(address, context, "kinesis")?,
            dynamo_db_url: endpoint(address, context, "dynamodb")?,
            region,
            keys: Renewed::new(move |timeout| {
                let keys = match &configured_keys {
                    Some(keys) => keys.clone(),
                    None => search.keys(timeout)?,
                };
                Ok(Lease { lasts: keys.lasts(), value: keys })
            }),
            timeout: context.timeout,
            retries: Retries::new(context),
        })
    }

    /// Signs and sends one attempt. The outer error means that nothing could be sent; the inner result is
    /// that of the HTTP request.
    fn send_once(&self, call: Call<'_>, body: &[u8]) -> Result<Result<Response, HttpError>, Problem> {
        let (service, url, json_version, target_prefix) = match call {
            Call::DynamoDb(_) => ("dynamodb", &self.dynamo_db_url, "1.0", "DynamoDB_20120810"),
            Call::Kinesis(_) | Call::Read(_) => ("kinesis", &self.kinesis_url, "1.1", "Kinesis_20131202"),
        };
        let keys = self.keys.get(self.timeout).map_err(Problem::denied)?;

        // The application shares the capacity of a shard with milepost, so reads are paced.
        // The size of an answer decides the pause after it, so the lock is held until that has arrived.
        let turn =
            if let Call::Read(shard) = call { Some(next_read(format!("{url} {shard}"))) } else { None };
        let mut next_read = turn.as_deref().map(lock);
        if let Some(next_read) = &mut next_read {
            self.retries.wait(next_read.saturating_duration_since(Instant::now()));
            **next_read = Instant::now() + READ_INTERVAL;
        }

        let content_type = format!("application/x-amz-json-{json_version}");
        let target = format!("{target_prefix}.{}", call.action());
        let mut headers = vec![("content-type", content_type.as_str()), ("x-amz-target", target.as_str())];
        let scope = Scope { service, region: &self.region, time: SystemTime::now() };
        let signature = keys.sign_post(scope, url, &headers, body).map_err(Problem::invalid)?;
        headers.extend(signature.iter().map(|(name, value)| (name.as_str(), value.as_str())));

        let answer = self.client.send("POST", url, &headers, Some(body));
        if let (Some(mut next_read), Ok(response)) = (next_read, &answer) {
            // The shard must regain the capacity that the answer has taken.
            let pause = Duration::from_secs_f64(response.body.len() as f64 / ANSWER_BYTES_PER_SECOND);
            *next_read = (Instant::now() + pause).max(*next_read);
        }
        Ok(answer)
    }

    /// Makes one attempt, and says whether another attempt may help.
    fn attempt(&self, call: Call<'_>, body: &[u8]) -> Attempt<Result<Vec<u8>, Failure>> {
        let response = match self.send_once(call, body) {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => {
                let problem = Problem::unreachable(error.to_string());
                return Attempt::again_if(error.is_cut_off(), Err(problem.into()));
            }
            Err(problem) => return Attempt::Done(Err(problem.into())),
        };
        if response.status == 200 {
            return Attempt::Done(Ok(response.body));
        }

        let failure = parse_failure(call.action(), &response);
        // The keys may have expired or been replaced, so the next request looks for keys again.
        if WRONG_KEYS.contains(&failure.kind.as_str()) {
            self.keys.forget();
        }
        let is_transient =
            THROTTLED.contains(&failure.kind.as_str()) || TRANSIENT_STATUSES.contains(&response.status);
        Attempt::again_if(is_transient, Err(failure))
    }
}

impl Service for Aws {
    /// Repeats writes like reads. That does no harm, because each write has a condition that holds only once.
    fn send(&self, call: Call<'_>, request: &Value) -> Result<Vec<u8>, Failure> {
        let body = request.to_string();
        self.retries.run(|| self.attempt(call, body.as_bytes()))
    }
}

/// Returns the time at which a shard may next be read. Its lock is the turn to read.
fn next_read(shard: String) -> Arc<Mutex<Instant>> {
    let now = Instant::now();
    let mut next_reads = lock(&NEXT_READS);
    next_reads.retain(|_, next| Arc::strong_count(next) > 1 || *lock(next) > now);
    Arc::clone(next_reads.entry(shard).or_insert_with(|| Arc::new(Mutex::new(now))))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the URL of a service: the option `endpoint`, or else what the variables and files of AWS choose
/// for the region.
pub(super) fn endpoint(address: &Address, context: &Context, service: &str) -> Result<String, Problem> {
    let url = if let Some(url) = context.value(address, "endpoint", None) {
        url.to_owned()
    } else {
        let variable = |name: &str| context.variable(name).map(str::to_owned);
        let endpoints =
            Endpoints::read(context.value(address, "profile", None), &variable).map_err(|why| {
                Problem::invalid(format!(
                    "cannot find the endpoint of {service}: {why}; correct the file, or add &endpoint=URL"
                ))
            })?;
        endpoints.url(service, &address.hosts.to_ascii_lowercase())
    };

    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let is_valid =
        matches!(scheme, "http" | "https") && !rest.is_empty() && !rest.contains(['@', '?', '#', ' ']);
    if !is_valid {
        return Err(Problem::invalid(format!(
            "the endpoint of {service} is invalid; expected http://HOST:PORT or https://HOST, without credentials"
        )));
    }
    let has_path = rest.contains('/');
    Ok(if has_path { url } else { format!("{url}/") })
}

/// Turns an error response of AWS into a failure, with advice where there is any.
pub(super) fn parse_failure(action: &str, response: &Response) -> Failure {
    let answer: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    // The type may have a namespace, as in `com.amazonaws#ThrottlingException`.
    let kind = answer["__type"].as_str().and_then(|kind| kind.rsplit('#').next()).unwrap_or_default();
    // Only the first line is kept, because further lines can repeat the request with its session token.
    let reason =
        ["message", "Message"].iter().find_map(|field| answer[field].as_str()?.trim().lines().next());

    let explanation = match (kind, reason) {
        ("", _) => format!("the status {}", response.status),
        (kind, None) => kind.to_owned(),
        (kind, Some(reason)) => format!("{kind}: {}", reason.trim_end_matches('.')),
    };
    let explanation: String = explanation.chars().take(REASON_CHARS_MAX).collect();
    let message = format!("{action} got {explanation}");

    let is_denied =
        kind.contains("AccessDenied") || WRONG_KEYS.contains(&kind) || matches!(response.status, 401 | 403);
    let problem = if is_denied {
        Problem::denied(format!("{message}; check the keys and their permissions"))
    } else if THROTTLED.contains(&kind) {
        Problem::other(format!(
            "{message}; try again with a longer --timeout, or when there is more capacity"
        ))
    } else if kind == "ResourceNotFoundException" {
        Problem::not_found(message)
    } else {
        Problem::other(message)
    };
    Failure { kind: kind.to_owned(), problem }
}
