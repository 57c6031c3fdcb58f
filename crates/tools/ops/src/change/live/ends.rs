//! Saves where the logs ended in which a running group has no usable offset.
//!
//! A removed consumer forgets its position there. With `auto.offset.reset=latest`, it then skips what has
//! arrived during the pause. The ends are a snapshot, so one restore brings all those records back, also
//! after this program was killed.
//!
//! Such a partition is called *exposed*.

use std::collections::BTreeMap;

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::snapshot::{Header, Place, Row, Snapshot, StoreError};
use milepost_kafka_admin::{collect, shown_name};
use milepost_model::{Offset, Timestamp};

use super::running::RunningGroup;
use crate::change::words::with_others;
use crate::log::Operation;
use crate::{Code, Error, Remark, Remedy, Session, quote};

pub(in crate::change) struct SavedEnds {
    session: Session,
    header: Header,
    /// The rows that the snapshot was last to be saved with.
    saved: Vec<Row>,
    /// The error of the last save, after which the snapshot lacks some ends.
    failure: Option<Error>,
}

/// Whether a snapshot has the ends that a pause has saved.
pub(in crate::change) fn is_ends_name(snapshot: &str) -> bool {
    snapshot.trim_end_matches(|character: char| character.is_ascii_digit()).ends_with(".ends")
}

impl SavedEnds {
    pub(in crate::change) fn new(
        session: &Session,
        cluster: &mut Cluster,
        operation: &Operation,
    ) -> Result<Self, Error> {
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        // Each further cluster of an operation needs a snapshot of its own.
        let name = match operation.subjects.iter().position(|subject| subject.cluster_id == cluster_id) {
            None | Some(0) => format!("{}.ends", operation.id),
            Some(index) => format!("{}.ends{index}", operation.id),
        };
        let header = Header {
            name,
            created: Timestamp(operation.time_ms),
            label: Some("the ends of the partitions without an offset, before a pause".to_owned()),
            cluster_id,
        };
        Ok(Self { session: session.clone(), header, saved: Vec::new(), failure: None })
    }

    /// Saves the ends of the exposed partitions of these groups. If there are none any more, it deletes the
    /// snapshot.
    pub(in crate::change) fn save<'a>(&mut self, groups: impl Iterator<Item = &'a RunningGroup>) {
        let mut rows = Vec::new();
        let mut has_records = false;
        for running in groups {
            has_records |= running.exposed.keys().any(|partition| !running.pinned.contains_key(partition));
            rows.extend(running.exposed.iter().map(|(partition, end)| row(&running.group, partition, *end)));
        }
        if rows == self.saved {
            return;
        }

        self.failure = self.replace(&rows).err();
        // A killed command prints no final warning, so the first save names the snapshot.
        if has_records && self.saved.is_empty() && self.failure.is_none() {
            self.session.status(&format!(
                "the snapshot {} has the ends of the partitions without an offset",
                self.header.name
            ));
        }
        self.saved = rows;
    }

    /// Replaces the snapshot with these rows, or deletes it if there are none.
    fn replace(&self, rows: &[Row]) -> Result<(), Error> {
        let store = self.session.store()?;
        if rows.is_empty() {
            return Ok(store.delete(&self.header.name)?);
        }
        let path = store.path(&self.header.name)?;
        let snapshot = Snapshot { header: self.header.clone(), rows: rows.to_vec(), readers: Vec::new() };
        let written = store.write(&path, true, |out| milepost_kafka_admin::snapshot::write(out, &snapshot));
        Ok(written.map_err(|source| StoreError::Io { path, source })?)
    }

    /// Warns if records have arrived in exposed partitions since their ends were saved. A partition whose
    /// present end is unknown, as without a `cluster`, counts as grown.
    pub(in crate::change) fn warn_of_arrivals<'a>(
        mut self,
        groups: impl Iterator<Item = &'a RunningGroup> + Clone,
        cluster: Option<&mut Cluster>,
    ) {
        self.save(groups.clone());
        let exposed = groups.clone().flat_map(|running| running.exposed.keys().cloned());
        let logs = match cluster {
            Some(cluster) if !self.saved.is_empty() => collect::logs(cluster, exposed).unwrap_or_default(),
            _ => BTreeMap::new(),
        };

        let mut grown = Vec::new();
        for running in groups {
            for (partition, end) in &running.exposed {
                let is_unchanged = matches!(logs.get(partition), Some(Ok(log)) if log.end.offset == *end);
                if !is_unchanged {
                    grown.push((format!("{} {partition}", shown_name(&running.group)), *end));
                }
            }
        }
        let Some((first, _)) = grown.first() else { return };

        let place = with_others(first.clone(), grown.len() - 1, "more partition");
        let message = format!(
            "{place} had no usable offset, so auto.offset.reset=latest skips the records that arrived during the pause"
        );
        if let Some(failure) = &self.failure {
            // This warning is the only copy of the offsets, so it lists all of them.
            let ends: Vec<String> = grown.iter().map(|(place, end)| format!("{place} to {end}")).collect();
            let remedy = format!("no snapshot has their offsets ({failure}), so reset {}", ends.join(", "));
            self.session.warn(Remark::manual(Code::RecordsArrived, message, remedy));
            return;
        }
        let flags = format!("{}{} --live", self.session.snapshots_flag(), self.session.cluster_flags());
        let command = quote::command("group snapshot restore", [self.header.name.as_str()], &flags);
        self.session.warn(Remark::new(
            Code::RecordsArrived,
            message + "; only if the group has that setting, and only once, read them with",
            Remedy::Command(command),
        ));
    }
}

/// Makes the row of a snapshot whose restore moves the group to `end`, where the log ended before the pause.
fn row(group: &str, partition: &TopicPartition, end: Offset) -> Row {
    let place = Place {
        partition: partition.clone(),
        topic_id: None,
        committed: Some(Committed { offset: end, leader_epoch: None, metadata: String::new() }),
        commit_time: None,
        expire_time: None,
        log_start: None,
        log_end: Some(end),
        record_time: None,
        previous_record_time: None,
        marks: None,
    };
    Row { group: group.to_owned(), place: Some(place), ..Row::default() }
}
