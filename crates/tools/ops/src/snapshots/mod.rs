//! Takes and compares snapshots on request.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo.

mod deadlines;
mod diff;
mod fingerprints;
mod forms;

use milepost_kafka_admin::offsets_topic::TOPIC;
use milepost_kafka_admin::snapshot::{self, Header, NO_TOPIC, Snapshot};
use milepost_kafka_admin::{Reason, shown_name};
use milepost_positions::{Effort, Position, Problem, Saved, keeper};
use milepost_systems::kafka;

use crate::pipeline::{Pipeline, Poller};
use crate::select::{Filter, Selection};
use crate::{Error, Session};

pub(crate) use deadlines::{add_deadlines, read_commits};
pub use diff::{Diff, diff};
pub use fingerprints::add_fingerprints;
pub(crate) use forms::as_groups;

/// What a file of offsets has room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// Only the offsets.
    Offsets,
    /// Also the times of their records, and their deadlines.
    Everything,
}

/// Captures the committed offsets of the selected groups: all of them or none, because an incomplete backup
/// is noticed too late.
pub fn capture_groups(
    session: &Session,
    selection: &Selection,
    header: Header,
    contents: Contents,
) -> Result<Snapshot, Error> {
    let cluster = &mut session.connect()?;
    let topics: &[&str] = if contents == Contents::Offsets { &[NO_TOPIC] } else { &[NO_TOPIC, TOPIC] };
    cluster.locate(&Vec::from_iter(selection.names.iter().map(String::as_str)), topics)?;
    let (names, refused) = selection.names(session, cluster)?;
    if names.is_empty() && refused.is_empty() {
        return Err(Error::Failed(selection.why_empty().to_owned()));
    }

    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let snapshot::Capture { mut snapshot, mut lacking, notes } = snapshot::capture(cluster, header, &names)?;
    for note in &notes {
        session.note(&note.message);
    }

    lacking.extend(refused.iter().map(Reason::from));
    // A group that does not exist is an error only if the user has named it.
    if selection.is_by_name() {
        let absent = snapshot.rows.iter().filter(|row| row.is_absent());
        lacking.extend(absent.map(|row| Reason::no_such_group(&row.group)));
    }
    if !lacking.is_empty() {
        session.note("nothing was saved, because the result would be incomplete");
    }
    session.fail(lacking)?;

    if contents == Contents::Offsets {
        return Ok(snapshot);
    }

    let with_deadlines = deadlines::groups_with_deadlines(&snapshot);
    let commits = std::thread::scope(|scope| {
        let commits = cluster.spawn(scope, |cluster| read_commits(session, cluster, &with_deadlines));
        milepost_kafka_admin::by_time::add_landmarks(cluster, &mut snapshot)?;
        commits.join()
    })?;
    deadlines::set_deadlines(session, cluster, &mut snapshot, commits)?;
    Ok(snapshot)
}

/// Takes the start offsets of share groups out of an export or an import, which would commit them for
/// consumer groups.
pub fn leave_out_share_groups(session: &Session, snapshot: &mut Snapshot) {
    // Each share group keeps one row, which then has no partition.
    snapshot.rows.dedup_by(|row, earlier| row.is_share() && row.group == earlier.group);
    for row in snapshot.rows.iter_mut().filter(|row| row.is_share()) {
        row.place = None;
        session.note(&format!(
            "{}: a share group has no committed offsets; only `milepost group snapshot` saves and restores its start offsets",
            shown_name(&row.group)
        ));
    }
}

/// Captures all selected readers or none, because an incomplete backup is noticed too late. It makes no
/// keeper.
pub fn capture_readers(pipeline: &Pipeline, filter: &Filter, header: Header) -> Result<Snapshot, Error> {
    let session = &pipeline.session;
    let poll = Poller::new(pipeline)?.poll(Effort::Thorough)?;

    let mut readers = Vec::new();
    for (_, reader) in poll.readers() {
        let is_keeper = keeper::creation_time(&reader.address).is_some();
        if !filter.takes_reader(reader) || is_keeper {
            continue;
        }
        if kafka::is_share(reader) {
            session.note(&format!(
                "{}: left out, because it is a share group; save it by its name",
                reader.address
            ));
            continue;
        }
        readers.push(Saved::from_reader(poll.unmasked_reader(reader)));
    }

    // A reader with an unknown position makes the snapshot incomplete too. Its first such lane gives the
    // reason.
    let mut lacking = poll.errors();
    for saved in &readers {
        for lane in &saved.lanes {
            if let Position::Unknown(why) = &lane.position {
                lacking.push(Problem::other(why).about(&saved.address));
                break;
            }
        }
    }
    if !lacking.is_empty() {
        session.note("nothing was saved, because the result would be incomplete");
    }
    session.fail(lacking)?;
    if readers.is_empty() {
        return Err(Error::Failed("there is no reader to save".to_owned()));
    }
    Ok(Snapshot { header, readers, rows: Vec::new() })
}
