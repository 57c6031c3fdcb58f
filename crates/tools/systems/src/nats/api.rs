//! One connection, which several threads use at once, and the requests to JetStream's API.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_nats::{Client, ConnectError, ConnectErrorKind, Event, RequestErrorKind, ServerError};
use milepost_positions::{Address, Cause, Problem};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::broadcast::{self, error::RecvError};

use super::answers::{Consumer, Message, Named, Page, Refusal, Stream, Usage, WholeMessage};
use super::login;
use crate::Context;
use crate::retry::{Attempt, Retries};

const DEFAULT_PORT: u16 = 4222;
/// The most pages of one list, which then has about 250,000 entries.
pub(super) const PAGES_MAX: usize = 1024;
/// Pages are chosen by offset, so a deletion between two requests shifts the rest. This many entries are read
/// twice.
const PAGE_OVERLAP: usize = 8;
/// A request also hears the denials of the others that are in flight with it, which are fewer than this.
const EVENTS_MAX: usize = 256;
/// The server names the subject after these words.
const DENIED_PUBLISH: &str = "Permissions Violation for Publish to ";

/// JetStream refuses all requests while it elects a leader.
const TEMPORARILY_UNAVAILABLE: u32 = 10008;
const NO_SUCH_CONSUMER: u32 = 10014;
const NO_SUCH_MESSAGE: u32 = 10037;
const ACCOUNT_WITHOUT_JETSTREAM: u32 = 10039;
const NO_SUCH_STREAM: u32 = 10059;
/// A work queue allows one consumer for each subject.
const OVERLAPS_IN_WORK_QUEUE: [u32; 2] = [10099, 10100];

/// The entries of a list in the order of their names, and why some may be missing.
pub(super) type Listed<T> = (Vec<T>, Vec<Problem>);

/// The errors and disconnections that the server reports outside any answer.
struct Events {
    sender: broadcast::Sender<Event>,
    /// The first event that concerns all requests, and so also later ones.
    fatal: OnceLock<Event>,
}

impl Events {
    fn report(&self, event: Event) {
        if denied_subject(&event).is_none() {
            self.fatal.get_or_init(|| event.clone());
        }
        // Sending fails only if no request waits.
        self.sender.send(event).ok();
    }

    /// Waits for an event that concerns a request with this subject.
    async fn next_for(&self, subject: &str) -> Event {
        let quoted_subject = format!("{subject:?}");
        let mut receiver = self.sender.subscribe();
        loop {
            if let Some(event) = self.fatal.get() {
                return event.clone();
            }
            match receiver.recv().await {
                Ok(event)
                    if denied_subject(&event).is_some_and(|denied| denied.starts_with(&quoted_subject)) =>
                {
                    return event;
                }
                // A request that has missed its denial still ends at its timeout.
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return Event::Closed,
            }
        }
    }
}

/// Returns the subject, in quotes, if the event denies only the requests with that subject.
fn denied_subject(event: &Event) -> Option<&str> {
    let Event::ServerError(ServerError::Other(message)) = event else { return None };
    message.strip_prefix(DENIED_PUBLISH)
}

pub(super) struct Link {
    client: Client,
    events: Arc<Events>,
    /// The runtime runs only during a request.
    runtime: Runtime,
    /// The beginning of the subjects of JetStream's API, which may name a domain.
    prefix: String,
    timeout: Duration,
    retries: Retries,
}

impl Link {
    pub(super) fn connect(address: &Address, context: &Context) -> Result<Self, Problem> {
        let events = Arc::new(Events { sender: broadcast::Sender::new(EVENTS_MAX), fatal: OnceLock::new() });
        let listener = Arc::clone(&events);
        let options = login::options(address, context)?.event_callback(move |event| {
            if matches!(event, Event::ServerError(_) | Event::Disconnected | Event::Closed) {
                listener.report(event);
            }
            std::future::ready(())
        });
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Problem::other(format!("cannot start a runtime: {error}")))?;

        // The library's timeout is for each host, and leaves out the search for its name. So the whole
        // attempt gets a limit too.
        let hosts = address.hosts_with_ports(DEFAULT_PORT);
        let limit = context.timeout.saturating_mul(u32::try_from(hosts.len()).unwrap_or(u32::MAX));
        let connected =
            runtime.block_on(async { tokio::time::timeout(limit, options.connect(&hosts)).await });
        let client = match connected.unwrap_or_else(|_| Err(ConnectErrorKind::TimedOut.into())) {
            Ok(client) => client,
            Err(error) => {
                // Dropping the runtime would wait for a search for a name that still runs.
                runtime.shutdown_background();
                return Err(connect_problem(&error, &address.hosts));
            }
        };
        let prefix = address.option("domain").map_or("$JS.API".to_owned(), |name| format!("$JS.{name}.API"));
        Ok(Self { client, events, runtime, prefix, timeout: context.timeout, retries: Retries::new(context) })
    }

    /// Whether an event has made the connection useless for all requests.
    pub(super) fn is_broken(&self) -> bool {
        self.events.fatal.get().is_some()
    }
}

/// The requests of one thread.
#[derive(Clone)]
pub(super) struct Api {
    link: Arc<Link>,
    /// Whether the end of the connection has failed a request.
    pub is_closed: bool,
}

impl Api {
    pub(super) const fn new(link: Arc<Link>) -> Self {
        Self { link, is_closed: false }
    }

    /// Sends a call such as `STREAM.LIST` to JetStream's API, and returns the raw answer.
    fn send_call(&mut self, call: &str, body: &Value) -> Result<async_nats::Message, Problem> {
        let subject = format!("{}.{call}", self.link.prefix);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.request(&subject, body)
    }

    /// Sends a request, and waits for its answer or for an event, whichever comes first.
    ///
    /// The server reports a missing right only as an event. The request itself would just time out.
    fn request(&mut self, subject: &str, body: String) -> Result<async_nats::Message, Problem> {
        let Link { client, events, runtime, timeout, .. } = &*self.link;
        let answer_or_event = runtime.block_on(async {
            let request = client.request(subject.to_owned(), body.into());
            // The events are polled first, so the wait for them begins before the request is sent.
            tokio::select! {
                biased;
                event = events.next_for(subject) => Err(event),
                answer = tokio::time::timeout(*timeout, request) => Ok(answer),
            }
        });
        let answer_in_time = answer_or_event.map_err(|event| self.handle_event(subject, &event))?;

        let Ok(answer) = answer_in_time else {
            return Err(Problem::unreachable(format!(
                "no answer to {subject} within {:?}; check the option domain, and that the stream has a leader",
                self.link.timeout
            )));
        };
        answer.map_err(|error| match error.kind() {
            RequestErrorKind::NoResponders => Problem::other(format!(
                "nothing answers {subject}; check that the account has JetStream, and the option domain"
            )),
            _ => Problem::unreachable(format!("{subject} failed: {error}")),
        })
    }

    /// Returns the problem for an event that has ended a request. Any event but a denial means that the
    /// connection is closed.
    fn handle_event(&mut self, subject: &str, event: &Event) -> Problem {
        if let Event::ServerError(ServerError::Other(message)) = event
            && message.starts_with("Permissions Violation")
        {
            let remedy = if message.contains("for Subscription") {
                "allow the user to subscribe to its inbox, or set inbox_prefix"
            } else {
                "allow the user to publish to this subject"
            };
            return Problem::denied(format!("{message}; {remedy}"));
        }

        self.is_closed = true;
        Problem::unreachable(format!("the connection ended during {subject}: {event}"))
    }

    /// Makes a call, and repeats it while JetStream elects a leader. JetStream's refusal is the inner error,
    /// for callers that expect one.
    fn try_ask<T: DeserializeOwned>(
        &mut self,
        call: &str,
        body: &Value,
    ) -> Result<Result<T, Refusal>, Problem> {
        self.link.retries.clone().run(|| {
            let answer = self.ask_once(call, body);
            let is_electing =
                matches!(&answer, Ok(Err(refusal)) if refusal.err_code == TEMPORARILY_UNAVAILABLE);
            Attempt::again_if(is_electing, answer)
        })
    }

    fn ask_once<T: DeserializeOwned>(
        &mut self,
        call: &str,
        body: &Value,
    ) -> Result<Result<T, Refusal>, Problem> {
        #[derive(Deserialize)]
        struct Envelope {
            error: Option<Refusal>,
        }

        let answer = self.send_call(call, body)?.payload;
        let malformed = |error| Problem::other(format!("the answer to {call} is not JetStream's: {error}"));
        let envelope: Envelope = serde_json::from_slice(&answer).map_err(malformed)?;
        if let Some(refusal) = envelope.error {
            return Ok(Err(refusal));
        }
        let value = serde_json::from_slice(&answer).map_err(malformed)?;
        Ok(Ok(value))
    }

    /// Makes a call for which any refusal is a problem.
    fn ask<T: DeserializeOwned>(&mut self, call: &str, body: &Value) -> Result<T, Problem> {
        self.try_ask(call, body)?.map_err(|refusal| refusal_problem(call, &refusal))
    }

    /// Reads all pages of a list of streams or consumers. The server sorts the list by name.
    ///
    /// Each page begins [`PAGE_OVERLAP`] entries before the end of the last one. If it still begins with a
    /// name that was not read yet, more entries than that were deleted meanwhile, and some may have been
    /// passed over.
    fn list<T: DeserializeOwned + Named>(&mut self, call: &str) -> Result<Listed<T>, Problem> {
        let mut entries = BTreeMap::<String, T>::new();
        let mut offline = BTreeSet::new();
        let mut offset = 0;
        let mut expects_overlap = false;
        let mut has_changed = false;
        let mut is_complete = false;

        for _ in 0..PAGES_MAX {
            let page: Page<T> = self.ask(call, &json!({ "offset": offset }))?;
            let mut items = page.items.unwrap_or_default();
            // An offline consumer is among the missing, and also has an entry without a name or a position.
            items.retain(|item| !item.name().is_empty());
            let count = items.len() + page.missing.len();

            let overlaps = match (items.first(), entries.last_key_value()) {
                (Some(first), Some((last_read, _))) => first.name() <= last_read.as_str(),
                _ => false,
            };
            if expects_overlap && !overlaps {
                has_changed = true;
            }
            entries.extend(items.into_iter().map(|item| (item.name().to_owned(), item)));
            offline.extend(page.missing);

            is_complete = offset + count >= page.total;
            if is_complete || count == 0 {
                break;
            }
            // With a page that is no longer than the overlap, the offset would never advance.
            expects_overlap = count > PAGE_OVERLAP;
            offset += if expects_overlap { count - PAGE_OVERLAP } else { count };
        }

        let mut problems = Vec::new();
        if has_changed {
            problems.push(Problem::other(format!("the list of {call} changed while it was read; try again")));
        }
        if !is_complete {
            let message =
                format!("{call} has more than the {} entries that were read; name one", entries.len());
            problems.push(Problem::cut_short(message));
        }
        for name in offline {
            if !entries.contains_key(&name) {
                problems.push(Problem::unreachable(format!("{call}: {name} is offline, or has no leader")));
            }
        }
        Ok((entries.into_values().collect(), problems))
    }

    pub(super) fn streams(&mut self) -> Result<Listed<Stream>, Problem> {
        self.list("STREAM.LIST")
    }

    pub(super) fn consumers(&mut self, stream: &str) -> Result<Listed<Consumer>, Problem> {
        self.list(&format!("CONSUMER.LIST.{stream}"))
    }

    pub(super) fn stream(&mut self, stream: &str) -> Result<Stream, Problem> {
        self.ask(&format!("STREAM.INFO.{stream}"), &Value::Null)
    }

    /// Returns the number of messages of each subject.
    pub(super) fn subjects(&mut self, stream: &str) -> Result<BTreeMap<String, u64>, Problem> {
        let stream: Stream =
            self.ask(&format!("STREAM.INFO.{stream}"), &json!({ "subjects_filter": ">" }))?;
        Ok(stream.state.subjects)
    }

    pub(super) fn account(&mut self) -> Result<Usage, Problem> {
        self.ask("INFO", &Value::Null)
    }

    pub(super) fn consumer<T: DeserializeOwned>(&mut self, stream: &str, name: &str) -> Result<T, Problem> {
        self.ask(&format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null)
    }

    /// Returns the first message from `seq` on that one of the filters matches.
    pub(super) fn message(
        &mut self,
        stream: &str,
        seq: u64,
        filters: &[&str],
    ) -> Result<Option<Message>, Problem> {
        #[derive(Deserialize)]
        struct Found {
            message: Message,
        }

        // A request takes only one filter.
        let call = format!("STREAM.MSG.GET.{stream}");
        let mut found = Vec::new();
        for filter in filters {
            match self.try_ask::<Found>(&call, &json!({ "seq": seq, "next_by_subj": filter }))? {
                Ok(answer) => found.push(answer.message),
                Err(refusal) if refusal.err_code == NO_SUCH_MESSAGE => {}
                Err(refusal) => return Err(refusal_problem(&call, &refusal)),
            }
        }
        Ok(found.into_iter().min_by_key(|message| message.seq))
    }

    pub(super) fn whole_message(&mut self, stream: &str, seq: u64) -> Result<Option<WholeMessage>, Problem> {
        #[derive(Deserialize)]
        struct Found {
            message: WholeMessage,
        }
        let call = format!("STREAM.MSG.GET.{stream}");
        match self.try_ask::<Found>(&call, &json!({ "seq": seq }))? {
            Ok(found) => Ok(Some(found.message)),
            Err(refusal) if refusal.err_code == NO_SUCH_MESSAGE => Ok(None),
            Err(refusal) => Err(refusal_problem(&call, &refusal)),
        }
    }

    /// Ends the deliveries of a message, as the client that got it would.
    pub(super) fn terminate(&mut self, stream: &str, name: &str, seq: u64) -> Result<(), Problem> {
        // The subject of an acknowledgement also names the number of the delivery. The server looks that up
        // itself, but with the `ack_policy` all it ignores a number that is not above the floor.
        let floor = self.consumer::<Consumer>(stream, name)?.ack_floor;
        let delivery = floor.consumer_seq.saturating_add(1);
        let subject = format!("$JS.ACK.{stream}.{name}.1.{seq}.{delivery}.0.0");
        self.request(&subject, "+TERM".to_owned()).map(drop)
    }

    pub(super) fn reset(&mut self, stream: &str, name: &str, next: u64) -> Result<(), Problem> {
        self.ask::<IgnoredAny>(&format!("CONSUMER.RESET.{stream}.{name}"), &json!({ "seq": next })).map(drop)
    }

    pub(super) fn create(&mut self, stream: &str, name: &str, config: &Value) -> Result<(), Problem> {
        let body = json!({ "stream_name": stream, "action": "create", "config": config });
        self.ask::<IgnoredAny>(&format!("CONSUMER.CREATE.{stream}.{name}"), &body).map(drop)
    }

    pub(super) fn update(&mut self, stream: &str, name: &str, config: &Value) -> Result<(), Problem> {
        let body = json!({ "stream_name": stream, "action": "update", "config": config });
        self.ask::<IgnoredAny>(&format!("CONSUMER.CREATE.{stream}.{name}"), &body).map(drop)
    }

    /// Checks that the server accepts a configuration, by creating a consumer with it and deleting that
    /// again.
    pub(super) fn try_config(&mut self, stream: &str, name: &str, config: &Value) -> Result<(), Problem> {
        let call = format!("CONSUMER.CREATE.{stream}.{name}");
        let body = json!({ "stream_name": stream, "action": "create", "config": config });
        match self.try_ask::<IgnoredAny>(&call, &body)? {
            Ok(_) => if_found(self.delete(stream, name)).map(drop),
            // A work queue refuses a second consumer for the same subjects, but only after its other checks
            // have passed.
            Err(refusal) if OVERLAPS_IN_WORK_QUEUE.contains(&refusal.err_code) => Ok(()),
            Err(refusal) => Err(refusal_problem(&call, &refusal)),
        }
    }

    /// Checks the right to create a consumer. It sends an empty request, which creates nothing; any answer
    /// shows the right.
    pub(super) fn check_right_to_create(&mut self, stream: &str, name: &str) -> Result<(), Problem> {
        self.send_call(&format!("CONSUMER.CREATE.{stream}.{name}"), &Value::Null).map(drop)
    }

    pub(super) fn delete(&mut self, stream: &str, name: &str) -> Result<(), Problem> {
        self.ask::<IgnoredAny>(&format!("CONSUMER.DELETE.{stream}.{name}"), &Value::Null).map(drop)
    }
}

/// Turns the problem that the stream or the consumer does not exist into `None`.
pub(super) fn if_found<T>(answer: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match answer {
        Err(problem) if problem.cause == Cause::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}

fn refusal_problem(call: &str, refusal: &Refusal) -> Problem {
    let Refusal { code, err_code, description } = refusal;
    let cause = match (*err_code, *code) {
        (NO_SUCH_CONSUMER | NO_SUCH_STREAM, _) => return Problem::not_found(description),
        (ACCOUNT_WITHOUT_JETSTREAM, _) => Cause::Denied,
        (_, 503) => Cause::Unreachable,
        _ => Cause::Other,
    };
    Problem { cause, message: format!("the server refused {call}: {description} (error {err_code})") }
}

fn connect_problem(error: &ConnectError, hosts: &str) -> Problem {
    match error.kind() {
        ConnectErrorKind::AuthorizationViolation => Problem::denied(format!(
            "{hosts} refused the credentials; set user and password, token, creds or nkey in the profile, or variables such as NATS_CREDS"
        )),
        ConnectErrorKind::Authentication => {
            Problem::invalid("the seed in the file that nkey names is damaged")
        }
        _ => {
            // The library's advice names its own functions, which mean nothing to a user.
            let error = error.to_string();
            let parts: Vec<&str> = error.split("; ").filter(|part| !part.contains("() ")).collect();
            let why = if parts.is_empty() { "it does not offer TLS".to_owned() } else { parts.join("; ") };
            Problem::unreachable(format!("cannot connect to {hosts}: {why}"))
        }
    }
}
