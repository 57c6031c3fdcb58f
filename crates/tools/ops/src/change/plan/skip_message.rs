//! Plans the skip of one message in another system, and checks its undo.
//!
//! A skip makes no keeper, so the system may delete the message. The undo then says how to publish the copy
//! that the skip has saved.

use std::io::ErrorKind;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_positions::{Address, Problem, Progress};
use milepost_properties::input;
use serde::Deserialize;

use crate::change::passed::{BYTES_MAX, PassedRecords, RESEND_EXTENSION, Republication};
use crate::change::readers::ReaderChange;
use crate::change::{Options, Prepared};
use crate::documents::positions::records::Record;
use crate::log::Kind;
use crate::pipeline::Pipeline;
use crate::{Code, Error, Remark, quote};

/// NATS interprets headers with this prefix. With `Nats-Msg-Id`, for example, it would drop the message as a
/// duplicate.
const NATS_HEADER_PREFIX: &str = "Nats-";
/// The headers with this prefix are Pulsar's own facts about an entry, and no properties.
const PULSAR_HEADER_PREFIX: &str = "x-pulsar-";

/// What the command that publishes a message needs to know. The file of a skip has these fields too.
#[derive(Deserialize)]
struct Message {
    lane: String,
    offset: String,
    key: Option<String>,
    headers: Vec<Header>,
    /// The payload comes from the record, or from the file that the command reads.
    #[serde(skip)]
    payload: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    key: String,
    value: String,
}

impl From<&milepost_positions::Record> for Message {
    fn from(record: &milepost_positions::Record) -> Self {
        Self {
            lane: record.lane.clone(),
            offset: record.offset.clone(),
            key: record.key.clone(),
            headers: record.headers.iter().cloned().map(|(key, value)| Header { key, value }).collect(),
            payload: record.value.clone().unwrap_or_default(),
        }
    }
}

/// Plans the skip for the pipeline's first reader, and keeps the passed records, so that the change can save
/// them.
pub(super) fn plan(pipeline: &Pipeline, offset: Option<&str>, options: &Options) -> Result<Prepared, Error> {
    let change = ReaderChange::plan_skip(pipeline, options, offset.map(str::to_owned))?;
    let mut passed = PassedRecords::default();
    for record in change.skipped() {
        passed.push(&Record::from(record))?;
    }

    let messages: Vec<Message> = change.skipped().map(Message::from).collect();
    let address = &pipeline.addresses[0];
    // Outside a batch, Pulsar tells the key in an HTTP header, which silently loses its outer spaces.
    let has_uncertain_key = matches!(&messages[..], [message] if message.key.is_some());
    if is_nats(address) || (!has_uncertain_key && change.skipped().all(suits_pulsar_client)) {
        let republication = to_publish(address, &messages);
        passed.republication = Some(Republication { is_only_way: change.is_irreversible(), ..republication });
    }

    let mut prepared = Prepared::new(&pipeline.session, options, Kind::Skip, change);
    prepared.passed = Some(passed);
    Ok(prepared)
}

/// Refuses the undo of the skip with this id if the system has deleted the message. The refusal says how to
/// publish the saved copy.
pub(super) fn check_undo(pipeline: &Pipeline, address: &Address, skip_id: &str) -> Result<(), Error> {
    let snapshot = pipeline.session.store()?.path(skip_id)?;
    let records = snapshot.with_extension(crate::log::RECORDS_EXTENSION);
    let Some(mut message) = read_first_message(&records)? else {
        let warning = format!(
            "{address}: {} is gone, so milepost cannot check whether the skipped message still exists",
            records.display()
        );
        let advice = "check afterwards that the consumer gets the message";
        pipeline.session.warn(Remark::manual(Code::UncheckedRewind, warning, advice));
        return Ok(());
    };

    let about_address = |problem: Problem| problem.about(address);
    let mut adapter = pipeline.open(address).map_err(about_address)?;
    if adapter.has_record(&message.lane, &message.offset).map_err(about_address)? {
        return Ok(());
    }

    let mut refusal = format!("{address}: the skipped message {} is deleted", message.offset);
    if !is_nats(address) && (message.key.is_some() || !message.headers.is_empty()) {
        refusal.push_str(
            ", and the key and properties of its copy may lack outer spaces and characters beyond ISO 8859-1",
        );
    }
    let resend = snapshot.with_extension(RESEND_EXTENSION);
    let remedy = match input::read(&resend, BYTES_MAX as u64) {
        Ok(payload) => {
            message.payload = payload;
            to_publish(address, &[message]).advice(&resend)
        }
        Err(error) if error.kind() == ErrorKind::NotFound => format!(
            "no command can publish it unchanged, so publish the copy in {} with your own producer",
            records.display()
        ),
        Err(error) => format!("{} has a copy ({}: {error})", records.display(), resend.display()),
    };
    Err(Error::Refused(Remark::manual(Code::NotBroughtBack, refusal, remedy)))
}

/// Reads the first message in the file of a skip. Returns `None` if the file does not exist.
fn read_first_message(path: &Path) -> Result<Option<Message>, Error> {
    let unreadable =
        |why: String| Error::Failed(format!("cannot read the skipped message: {}: {why}", path.display()));
    let text = match input::read_text(path, BYTES_MAX as u64) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(error.to_string())),
    };
    serde_json::from_str(text.lines().next().unwrap_or_default())
        .map_err(|error| unreadable(error.to_string()))
}

fn is_nats(address: &Address) -> bool {
    address.scheme.starts_with("nats")
}

/// Whether `pulsar-client` can publish the very same message. It splits properties at `=` and `,`, and sends
/// no time, schema version or ordering key.
fn suits_pulsar_client(record: &milepost_positions::Record) -> bool {
    let is_plain = |text: &str| !text.is_empty() && !text.contains(['=', ',']);
    let can_be_sent = |(key, value): &(String, String)| {
        if key.starts_with(PULSAR_HEADER_PREFIX) {
            value.is_empty()
        } else {
            is_plain(key) && is_plain(value)
        }
    };
    record.value.is_some() && record.progress != Progress::Scheduled && record.headers.iter().all(can_be_sent)
}

fn to_publish(address: &Address, messages: &[Message]) -> Republication {
    if is_nats(address)
        && let [message] = messages
    {
        let command = format!("{} <", nats_command(address, message));
        return Republication { content: message.payload.clone(), command, is_only_way: false };
    }

    // An entry of Pulsar can be a batch, so its file is a script with a line for each message.
    let lines = messages.iter().map(|message| pulsar_command(address, message) + "\n");
    Republication {
        content: lines.collect::<String>().into_bytes(),
        command: "sh -e".to_owned(),
        is_only_way: false,
    }
}

/// Builds the `nats pub` command that publishes its standard input, with a message's subject and own headers.
fn nats_command(address: &Address, message: &Message) -> String {
    // Without `--jetstream`, the command reports success also if no stream stores the message.
    let mut words = vec![
        "nats pub --jetstream --force-stdin".to_owned(),
        quote::quoted(&format!("--server={}", address.hosts)),
    ];
    for Header { key, value } in
        message.headers.iter().filter(|header| !header.key.starts_with(NATS_HEADER_PREFIX))
    {
        // `nats pub` takes every header for a template, in which this is the way to write two braces.
        let value = value.replace("{{", r#"{{"{{"}}"#);
        words.push(quote::quoted(&format!("--header={key}:{value}")));
    }
    // `nats pub` would take these braces for a template.
    if message.payload.windows(2).any(|pair| pair == b"{{") {
        words.push("--no-templates".to_owned());
    }
    words.push("--".to_owned());
    words.push(quote::quoted(message.key.as_deref().unwrap_or_default()));
    words.join(" ")
}

/// Builds the line of a script that publishes a message to its partition with `pulsar-client`. The arguments
/// of the script, such as a login, go to that program.
fn pulsar_command(address: &Address, message: &Message) -> String {
    let scheme = address.scheme.trim_start_matches("pulsar+");
    let mut words = vec![
        format!("echo {} | base64 -d | pulsar-client", quote::quoted(&BASE64.encode(&message.payload))),
        quote::quoted(&format!("--url={scheme}://{}", address.hosts)),
        r#""$@" produce --files=/dev/stdin"#.to_owned(),
    ];
    if let Some(key) = &message.key {
        words.push(quote::quoted(&format!("--key={key}")));
    }
    for Header { key, value } in
        message.headers.iter().filter(|header| !header.key.starts_with(PULSAR_HEADER_PREFIX))
    {
        words.push(quote::quoted(&format!("--properties={key}={value}")));
    }
    let namespace = [0, 1].map(|index| address.part(index).unwrap_or_default()).join("/");
    words.push(quote::quoted(&format!("persistent://{namespace}/{}", message.lane)));
    words.join(" ")
}
