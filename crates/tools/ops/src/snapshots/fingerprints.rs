//! Adds to an export what an import by record needs.

use std::collections::BTreeSet;

use milepost_kafka_admin::by_record::{self, Limits, Refusal};
use milepost_kafka_admin::snapshot::Snapshot;
use milepost_kafka_admin::{Reason, shown_name};

use crate::{Error, Session};

/// Adds to each committed offset its marks: fingerprints of the records before it, with which an import finds
/// the position in a mirror.
///
/// It fails if records exist and cannot be read, because the source may be gone at the time of the import.
pub fn add_fingerprints(session: &Session, snapshot: &mut Snapshot) -> Result<(), Error> {
    let places = snapshot.rows.iter().filter_map(|row| row.place.as_ref());
    let positions: BTreeSet<_> = places
        .filter_map(|place| Some((place.partition.clone(), place.committed.as_ref()?.offset)))
        .collect();
    let mut cluster = session.connect()?;
    let progress = session.reporter.progress("reading partitions", positions.len());
    let marks = by_record::read_marks(&mut cluster, &positions, Limits::DEFAULT_READ_MIB, &progress)?;
    drop(progress);

    let mut notes = Vec::new();
    for row in &mut snapshot.rows {
        let Some(place) = &mut row.place else { continue };
        let Some(committed) = &place.committed else { continue };
        let found = &marks[&(place.partition.clone(), committed.offset)];

        let lacking = format!("{} {}: no fingerprints", shown_name(&row.group), place.partition);
        match found {
            Ok(marks) => place.marks = Some(marks.clone()),
            Err(Refusal::Unreadable(why)) if !why.is_gone() => {
                let message = format!("{lacking}, so nothing was exported: {why}");
                return Err(Reason { message, cause: why.cause.clone() }.into());
            }
            Err(Refusal::TooLong(mib)) => {
                return Err(Error::Failed(format!(
                    "{lacking}, so nothing was exported: the records before the offset have more than {mib} MiB; use group copy --by-record"
                )));
            }
            Err(why) => notes.push(format!("{lacking}: {why}")),
        }
    }
    session.note_few(&notes);
    Ok(())
}
