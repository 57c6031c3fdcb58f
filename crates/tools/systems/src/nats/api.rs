//! One connection, and the requests to JetStream's API.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_nats::{Client, ConnectError, ConnectErrorKind, Event, RequestErrorKind, ServerError};
use milepost_positions::{Address, Cause, Problem};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use super::answers::{Consumer, Message, Named, Page, Refusal, Stream, WholeMessage};
use super::capacity::Usage;
use super::login;
use crate::Context;
use crate::retry::{Attempt, Retries};

const DEFAULT_PORT: u16 = 4222;
/// The most pages of one list, which then has about 250,000 entries.
pub(super) const PAGES_MAX: usize = 1024;
/// Pages are chosen by offset, so a deletion between two requests shifts the rest. This many entries are read twice.
const PAGE_OVERLAP: usize = 8;
/// The first event ends a request, so later ones may be dropped.
const EVENTS_MAX: usize = 16;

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

pub(super) struct Api {
    client: Client,
    events: mpsc::Receiver<Event>,
    /// It runs only during a request.
    runtime: Runtime,
    prefix: String,
    timeout: Duration,
    retries: Retries,
    /// Whether the server has ended the connection.
    pub is_closed: bool,
}

impl Api {
    pub(super) fn connect(address: &Address, context: &Context) -> Result<Self, Problem> {
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let options = login::options(address, context)?.event_callback(move |event| {
            if matches!(event, Event::ServerError(_) | Event::Disconnected | Event::Closed) {
                sender.try_send(event).ok();
            }
            std::future::ready(())
        });
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Problem::other(format!("cannot start a runtime: {error}")))?;
        let hosts = address.hosts_with_ports(DEFAULT_PORT);
        // The timeout of the library is for each host, and leaves out the search for its name.
        let limit = context.timeout.saturating_mul(u32::try_from(hosts.len()).unwrap_or(u32::MAX));
        let connected =
            runtime.block_on(async { tokio::time::timeout(limit, options.connect(&hosts)).await });
        let client = match connected.unwrap_or_else(|_| Err(ConnectErrorKind::TimedOut.into())) {
            Ok(client) => client,
            Err(error) => {
                runtime.shutdown_background();
                return Err(connect_problem(&error, &address.hosts));
            }
        };
        let prefix = address.option("domain").map_or("$JS.API".to_owned(), |name| format!("$JS.{name}.API"));
        Ok(Self {
            client,
            events,
            runtime,
            prefix,
            timeout: context.timeout,
            retries: Retries::new(context),
            is_closed: false,
        })
    }

    fn exchange(&mut self, call: &str, body: &Value) -> Result<async_nats::Message, Problem> {
        let subject = format!("{}.{call}", self.prefix);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.request(&subject, body)
    }

    /// The server reports a missing right beside the request, which itself would only time out.
    fn request(&mut self, subject: &str, body: String) -> Result<async_nats::Message, Problem> {
        let outcome = self.runtime.block_on(async {
            let request = self.client.request(subject.to_owned(), body.into());
            tokio::select! {
                biased;
                event = self.events.recv() => Err(event),
                answer = tokio::time::timeout(self.timeout, request) => Ok(answer),
            }
        });
        match outcome {
            Ok(Ok(Ok(answer))) => Ok(answer),
            Ok(Ok(Err(error))) if error.kind() == RequestErrorKind::NoResponders => {
                Err(Problem::other(format!(
                    "nothing answers {subject}; check that the account has JetStream, and the option domain"
                )))
            }
            Ok(Ok(Err(error))) => Err(Problem::unreachable(format!("{subject} failed: {error}"))),
            Ok(Err(_)) => Err(Problem::unreachable(format!(
                "no answer to {subject} within {:?}; check the option domain, and that the stream has a leader",
                self.timeout
            ))),
            Err(Some(Event::ServerError(ServerError::Other(words))))
                if words.starts_with("Permissions Violation") =>
            {
                let remedy = if words.contains("for Subscription") {
                    "allow the user to subscribe to its inbox, or set inbox_prefix"
                } else {
                    "allow the user to publish to this subject"
                };
                Err(Problem::denied(format!("{words}; {remedy}")))
            }
            Err(event) => {
                self.is_closed = true;
                let why = event.unwrap_or(Event::Closed);
                Err(Problem::unreachable(format!("the connection ended during {subject}: {why}")))
            }
        }
    }

    fn try_ask<T: DeserializeOwned>(
        &mut self,
        call: &str,
        body: &Value,
    ) -> Result<Result<T, Refusal>, Problem> {
        self.retries.clone().run(|| {
            let answer = self.ask_once(call, body);
            Attempt::again_if(
                matches!(&answer, Ok(Err(refusal)) if refusal.err_code == TEMPORARILY_UNAVAILABLE),
                answer,
            )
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
        let answer = self.exchange(call, body)?.payload;
        let malformed = |error| Problem::other(format!("the answer to {call} is not JetStream's: {error}"));
        match serde_json::from_slice::<Envelope>(&answer).map_err(malformed)?.error {
            Some(refusal) => Ok(Err(refusal)),
            None => serde_json::from_slice(&answer).map(Ok).map_err(malformed),
        }
    }

    fn ask<T: DeserializeOwned>(&mut self, call: &str, body: &Value) -> Result<T, Problem> {
        self.try_ask(call, body)?.map_err(|refusal| refused(call, &refusal))
    }

    fn list<T: DeserializeOwned + Named>(&mut self, call: &str) -> Result<Listed<T>, Problem> {
        let (mut all, mut offline, mut problems) =
            (BTreeMap::<String, T>::new(), BTreeSet::new(), Vec::new());
        let (mut offset, mut overlaps, mut is_whole) = (0, false, false);
        for _ in 0..PAGES_MAX {
            let page: Page<T> = self.ask(call, &json!({ "offset": offset }))?;
            let mut items = page.items.unwrap_or_default();
            // An offline consumer is among the missing, and also has an entry without a name or a position.
            items.retain(|item| !item.name().is_empty());
            let count = items.len() + page.missing.len();
            let joins =
                |first: &T| all.last_key_value().is_some_and(|(last, _)| first.name() <= last.as_str());
            if overlaps && !items.first().is_some_and(joins) && problems.is_empty() {
                problems
                    .push(Problem::other(format!("the list of {call} changed while it was read; try again")));
            }
            all.extend(items.into_iter().map(|item| (item.name().to_owned(), item)));
            offline.extend(page.missing);
            is_whole = offset + count >= page.total;
            if is_whole || count == 0 {
                break;
            }
            overlaps = count > PAGE_OVERLAP;
            offset += if overlaps { count - PAGE_OVERLAP } else { count };
        }
        if !is_whole {
            let words = format!("{call} has more than the {} entries that were read; name one", all.len());
            problems.push(Problem::other(words));
        }
        let unanswered =
            |name: String| Problem::unreachable(format!("{call}: {name} is offline, or has no leader"));
        problems.extend(offline.into_iter().filter(|name| !all.contains_key(name)).map(unanswered));
        Ok((all.into_values().collect(), problems))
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

    /// The number of messages of each subject.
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

    /// The first message from `seq` on that one of the filters matches.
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
        let (call, mut found) = (format!("STREAM.MSG.GET.{stream}"), Vec::new());
        for filter in filters {
            match self.try_ask::<Found>(&call, &json!({ "seq": seq, "next_by_subj": filter }))? {
                Ok(one) => found.push(one.message),
                Err(refusal) if refusal.err_code == NO_SUCH_MESSAGE => {}
                Err(refusal) => return Err(refused(&call, &refusal)),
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
            Err(refusal) => Err(refused(&call, &refusal)),
        }
    }

    /// Ends the deliveries of a message, as the client that got it would.
    pub(super) fn terminate(&mut self, stream: &str, name: &str, seq: u64) -> Result<(), Problem> {
        // The server looks the number of the delivery up itself, but with `ack_policy` all it ignores one that is not above the floor.
        let delivery = self.consumer::<Consumer>(stream, name)?.ack_floor.consumer_seq.saturating_add(1);
        self.request(&format!("$JS.ACK.{stream}.{name}.1.{seq}.{delivery}.0.0"), "+TERM".to_owned()).map(drop)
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

    /// Creates a consumer and deletes it again. A work queue refuses the twin of a consumer, but only after its other checks.
    pub(super) fn try_out(&mut self, stream: &str, name: &str, config: &Value) -> Result<(), Problem> {
        let call = format!("CONSUMER.CREATE.{stream}.{name}");
        let body = json!({ "stream_name": stream, "action": "create", "config": config });
        match self.try_ask::<IgnoredAny>(&call, &body)? {
            Ok(_) => if_found(self.delete(stream, name)).map(drop),
            Err(refusal) if OVERLAPS_IN_WORK_QUEUE.contains(&refusal.err_code) => Ok(()),
            Err(refusal) => Err(refused(&call, &refusal)),
        }
    }

    /// Checks the right to create a consumer with an empty request, which a server answers with an error.
    pub(super) fn may_create(&mut self, stream: &str, name: &str) -> Result<(), Problem> {
        self.exchange(&format!("CONSUMER.CREATE.{stream}.{name}"), &Value::Null).map(drop)
    }

    pub(super) fn delete(&mut self, stream: &str, name: &str) -> Result<(), Problem> {
        self.ask::<IgnoredAny>(&format!("CONSUMER.DELETE.{stream}.{name}"), &Value::Null).map(drop)
    }
}

/// `None` if the stream or the consumer does not exist.
pub(super) fn if_found<T>(answer: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match answer {
        Err(problem) if problem.cause == Cause::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}

fn refused(call: &str, refusal: &Refusal) -> Problem {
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
            "{hosts} refused the login; set user and password, token, creds or nkey in the profile, or variables such as NATS_CREDS"
        )),
        ConnectErrorKind::Authentication => {
            Problem::invalid("the seed in the file that nkey names is damaged")
        }
        _ => {
            // The library goes on with the names of its own functions.
            let error = error.to_string();
            let words: Vec<&str> = error.split("; ").filter(|part| !part.contains("() ")).collect();
            let words = if words.is_empty() { "it does not offer TLS".to_owned() } else { words.join("; ") };
            Problem::unreachable(format!("cannot connect to {hosts}: {words}"))
        }
    }
}
