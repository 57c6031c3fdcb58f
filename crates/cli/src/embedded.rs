//! Runs a command inside the web page, which takes the place of the terminal: it gets the output, the messages and the plan, and it
//! answers the question. All of that belongs to the thread that runs the command.

use std::cell::RefCell;

use milepost_client::Login;
use serde::Serialize;
use serde_json::Value;

use crate::failure::Failure;

/// The most output and messages of one command.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
const MESSAGES_MAX: usize = 100;

/// Who connects, if that is not what the settings say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Identity {
    /// It replaces the login of the settings.
    pub(crate) login: Option<Login>,
    /// The default for `client.id`.
    pub(crate) client_id: Option<&'static str>,
}

/// What a command has told.
#[derive(Debug, Default)]
pub(crate) struct Told {
    pub(crate) output: Vec<u8>,
    pub(crate) messages: Vec<String>,
    /// The document of its plan.
    pub(crate) plan: Option<Value>,
    pub(crate) forecast: Option<String>,
}

/// Gets what was told before the question, and returns whether the answer is yes.
pub(crate) type Ask = Box<dyn FnOnce(Told) -> bool>;

struct Console {
    identity: Identity,
    told: Told,
    ask: Option<Ask>,
}

thread_local! {
    static CONSOLE: RefCell<Option<Console>> = const { RefCell::new(None) };
}

/// Runs work that parses flags and runs a command. Returns also what it has told since the question, or in all.
pub(crate) fn run<T>(identity: Identity, ask: Option<Ask>, work: impl FnOnce() -> T) -> (T, Told) {
    CONSOLE.set(Some(Console { identity, told: Told::default(), ask }));
    let result = work();
    (result, CONSOLE.take().map(|console| console.told).unwrap_or_default())
}

fn with<T>(change: impl FnOnce(&mut Console) -> T) -> Option<T> {
    CONSOLE.with_borrow_mut(|console| console.as_mut().map(change))
}

pub(crate) fn is_active() -> bool {
    with(|_| ()).is_some()
}

pub(crate) fn identity() -> Identity {
    with(|console| console.identity.clone()).unwrap_or_default()
}

/// Takes standard output.
pub(crate) fn write(bytes: &[u8]) -> Result<(), Failure> {
    let is_taken = with(|Console { told, .. }| {
        let has_room = told.output.len() + bytes.len() <= OUTPUT_BYTES_MAX;
        has_room.then(|| told.output.extend_from_slice(bytes))
    });
    is_taken.flatten().ok_or_else(|| {
        Failure::Failed("the answer is too large for the page; use the command line".to_owned())
    })
}

/// Takes a message. Returns false outside the page.
pub(crate) fn say(message: &str) -> bool {
    with(|Console { told, .. }| match told.messages.len() {
        ..MESSAGES_MAX => told.messages.push(message.to_owned()),
        MESSAGES_MAX => told.messages.push("… and more; use the command line".to_owned()),
        _ => {}
    })
    .is_some()
}

/// Takes a plan, before anything can refuse it.
pub(crate) fn show_plan(document: &impl Serialize, forecast: Option<&str>) -> Result<(), Failure> {
    let plan = serde_json::to_value(document)
        .map_err(|error| Failure::Failed(format!("cannot write the plan as JSON: {error}")))?;
    with(|Console { told, .. }| (told.plan, told.forecast) = (Some(plan), forecast.map(str::to_owned)));
    Ok(())
}

/// Waits for the answer of the page. A second question gets no. `None` outside the page.
pub(crate) fn ask() -> Option<bool> {
    let (ask, told) = with(|console| (console.ask.take(), std::mem::take(&mut console.told)))?;
    Some(ask.is_some_and(|ask| ask(told)))
}
