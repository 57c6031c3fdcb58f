//! The records that a skip passes. The plan reads them, and the change saves them before it writes anything.

use std::io::Write;
use std::path::{Path, PathBuf};

use milepost_doctor::size;
use milepost_kafka_admin::counted;
use milepost_model::{Offset, PartitionIndex};
use serde::Serialize;

use super::steps::Report;
use crate::error::Error;
use crate::log::{CORRUPT_BATCH_EXTENSION, Operation, RECORDS_EXTENSION, events};
use crate::quote;
use crate::session::Session;

/// The most bytes of records that a skip may pass. A skip is meant for a few records, so it keeps them in
/// memory.
pub(super) const BYTES_MAX: usize = 256 << 20;
/// A larger record may fit into a topic with the default `max.message.bytes` only because its producer
/// compressed it.
const UNCOMPRESSED_BYTES_MAX: usize = 1_000_000;

#[derive(Default)]
pub(super) struct PassedRecords {
    /// One line of JSON for each record.
    lines: Vec<u8>,
    count: usize,
    /// The good records: those before the bad one that the consumer has not finished, without aborted ones.
    /// Their lines name no partition, so that a topic with fewer partitions can take them too.
    good: Vec<(Offset, Vec<u8>)>,
    /// The bytes of a corrupt batch.
    pub(super) corrupt_batch: Option<Vec<u8>>,
    /// Whether a transaction was open among the records, so that `good` may lack some.
    pub(super) has_open_transaction: bool,
    /// The partition to which the good records may be sent; `None` if its topic is compacted.
    pub(super) resend_partition: Option<PartitionIndex>,
    /// The way to publish the messages of another system again.
    pub(super) republication: Option<Republication>,
}

/// What it takes to publish skipped messages again.
pub(super) struct Republication {
    /// The content of the file that the command reads.
    pub(super) content: Vec<u8>,
    /// The command, up to the path of that file.
    pub(super) command: String,
    /// Whether it is known already that no undo brings the messages back.
    pub(super) is_only_way: bool,
}

impl Republication {
    /// Tells how to publish the messages, whose [`Republication::content`] is in this file.
    pub(super) fn advice(&self, file: &Path) -> String {
        format!(
            "to publish the saved copy, only once, with your usual credentials and for all consumers of its subject or topic: {} {}",
            self.command,
            quote::quoted(&file.to_string_lossy())
        )
    }
}

/// The file with the content of a [`Republication`], or with the good records that a Kafka group has passed.
pub(super) const RESEND_EXTENSION: &str = "resend";

impl PassedRecords {
    /// Adds a passed record. It fails once the records are too large to keep in memory.
    pub(super) fn push(&mut self, record: &impl Serialize) -> Result<(), Error> {
        serde_json::to_writer(&mut self.lines, record).map_err(|error| Error::Failed(error.to_string()))?;
        self.lines.push(b'\n');
        self.count += 1;
        check_size(self.lines.len())
    }

    /// Adds a record that the consumer still needs. The caller has also given it to [`PassedRecords::push`].
    pub(super) fn push_good(&mut self, offset: Offset, record: &impl Serialize) -> Result<(), Error> {
        let mut fields = serde_json::to_value(record).map_err(|error| Error::Failed(error.to_string()))?;
        if let Some(fields) = fields.as_object_mut() {
            fields.remove("partition");
        }
        self.good.push((offset, format!("{fields}\n").into_bytes()));
        Ok(())
    }

    pub(super) const fn good_count(&self) -> usize {
        self.good.len()
    }

    /// Describes the passed records for the question before a skip. Returns `None` if the count of the plan
    /// should be used.
    pub(super) fn amount(&self) -> Option<String> {
        if !self.good.is_empty() {
            let bad = if self.corrupt_batch.is_some() { "the corrupt batch" } else { "the bad record" };
            return Some(format!("{bad} and {}", counted(self.good.len(), "other unread record")));
        }
        if self.count <= 1 && self.corrupt_batch.is_none() {
            return Some("1 unread record".to_owned());
        }
        None
    }

    /// Writes the records durably beside the snapshot of an operation. Only the user can read the files.
    pub(super) fn save(
        &self,
        session: &Session,
        operation: &Operation,
        report: &mut Report,
    ) -> Result<(), Error> {
        let path = write(session, operation, RECORDS_EXTENSION, |out| out.write_all(&self.lines))?;
        report.notes.push(format!("saved {} in {}", counted(self.count, "record"), path.display()));
        report.records = Some(path);

        if let Some(bytes) = &self.corrupt_batch {
            let path = write(session, operation, CORRUPT_BATCH_EXTENSION, |out| out.write_all(bytes))?;
            report.notes.push(format!("saved the corrupt batch in {}", path.display()));
        }

        if let Some(republication) = &self.republication {
            let path =
                write(session, operation, RESEND_EXTENSION, |out| out.write_all(&republication.content))?;
            if republication.is_only_way {
                report.notes.push(republication.advice(&path));
            }
        }

        self.save_good(session, operation, report)
    }

    /// Saves the good records that the group has not committed, and gives the report the command that sends
    /// them to a topic.
    fn save_good(&self, session: &Session, operation: &Operation, report: &mut Report) -> Result<(), Error> {
        // The group may have committed some of the good records since the plan. The operation has its offset
        // at the pause.
        let lane = operation.subjects.first().and_then(|subject| subject.lanes.first());
        let position = lane.and_then(events::offsets).and_then(|(_, [from, _])| from).unwrap_or_default();
        let unread: Vec<&Vec<u8>> =
            self.good.iter().filter(|(offset, _)| *offset >= position).map(|(_, line)| line).collect();
        // While a transaction is open among the records, nobody knows which of them count.
        if unread.is_empty() || self.has_open_transaction {
            return Ok(());
        }

        let path = write(session, operation, RESEND_EXTENSION, |out| {
            unread.iter().try_for_each(|line| out.write_all(line))
        })?;
        let Some(partition) = self.resend_partition else {
            report.notes.push(format!("saved the good records in {}", path.display()));
            return Ok(());
        };

        report.notes.push(
            "send the records only once, and never to a compacted topic: every reader of TOPIC gets them, after newer ones with the same key"
                .to_owned(),
        );
        let compression = if unread.iter().any(|line| line.len() > UNCOMPRESSED_BYTES_MAX) {
            " --compression zstd"
        } else {
            ""
        };
        report.resend = Some(format!(
            "milepost produce TOPIC --partition {partition} --format json --new-timestamps --expect {}{compression}{} < {}",
            unread.len(),
            session.cluster_flags(),
            quote::quoted(&path.to_string_lossy())
        ));
        Ok(())
    }
}

/// Fails if this many bytes of records are too many to keep in memory.
pub(super) fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes <= BYTES_MAX {
        return Ok(());
    }
    let limit = size(BYTES_MAX as i64);
    Err(Error::Failed(format!(
        "the skip would pass more than {limit} of records; copy them with `milepost consume`, and use `milepost group reset`"
    )))
}

/// One of several records that a skip names.
pub(super) struct BadRecord {
    pub(super) offset: Offset,
    json: String,
}

impl BadRecord {
    pub(super) fn new(offset: Offset, record: &impl Serialize) -> Result<Self, Error> {
        let json = serde_json::to_string(record).map_err(|error| Error::Failed(error.to_string()))?;
        Ok(Self { offset, json })
    }

    pub(super) const fn size_bytes(&self) -> usize {
        self.json.len()
    }
}

/// Writes the records of a skip with several offsets beside the snapshot of its first operation, in place of
/// those that the file had. Returns its path.
pub(super) fn save_series<'a>(
    session: &Session,
    first: &Operation,
    mut records: impl Iterator<Item = &'a BadRecord>,
) -> Result<PathBuf, Error> {
    let store = session.store()?;
    let path = store.path(&first.id)?.with_extension(RECORDS_EXTENSION);
    let replaces = true;
    store
        .write(&path, replaces, |out| records.try_for_each(|record| writeln!(out, "{}", record.json)))
        .map_err(|error| Error::Failed(format!("cannot save the records: {}: {error}", path.display())))?;
    Ok(path)
}

/// Writes a new file with this extension beside the snapshot of an operation, and returns its path. It never
/// replaces a file.
fn write(
    session: &Session,
    operation: &Operation,
    extension: &str,
    content: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<PathBuf, Error> {
    let store = session.store()?;
    let path = store.path(&operation.id)?.with_extension(extension);
    store
        .write(&path, false, content)
        .map_err(|error| Error::Failed(format!("cannot save the records: {}: {error}", path.display())))?;
    Ok(path)
}
