//! Runs the searches of a copy or an import by record, and says what they rest on.
//!
//! Such a copy finds each position in a mirror, whose offsets differ, by its *marks*: the timestamps and
//! hashes of some records before it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::by_record::{self, Limits, Located, Match, Precision, Refusal, Sought};
use milepost_kafka_admin::gather::Source;
use milepost_kafka_admin::{Cause, NameMap, shown_name};

use crate::{Error, Session};

/// The time between two searches for a position that the mirror has not reached.
const PAUSE: Duration = Duration::from_secs(1);

/// The offsets to copy, by target group and source partition.
type Groups = BTreeMap<String, BTreeMap<TopicPartition, Source>>;

/// A source partition with a position that has marks, and is not found yet.
type Pending<'a> = (&'a TopicPartition, &'a mut Source);

/// Finds where each source position lies in the cluster `to`, and stores that in [`Source::located`].
///
/// It repeats the search for positions that the mirror has not reached, for as long as `limits.wait` allows.
/// Without the source cluster `from`, the search has only the marks that a file has saved.
pub(super) fn locate(
    session: &Session,
    mut from: Option<&mut Cluster>,
    to: &mut Cluster,
    groups: &mut Groups,
    map: &NameMap,
    limits: Limits,
) -> Result<(), Error> {
    if let Some(from) = &mut from {
        add_marks(session, from, groups, limits)?;
    }
    let mut pending: Vec<Pending<'_>> = groups.values_mut().flatten().collect();
    // Somebody may have edited the offset in the file. The saved marks then describe another position.
    pending.retain(|(_, source)| {
        source.marks.as_ref().is_some_and(|marks| marks.position() == source.committed.offset)
    });

    let mut deadline = None;
    loop {
        search(session, from.as_deref_mut(), to, &mut pending, map, limits)?;
        pending.retain(|(_, source)| awaits_mirror(source));
        if pending.is_empty() {
            break;
        }

        // The time to wait begins after the first round.
        let is_first_round = deadline.is_none();
        let now = session.clock.instant();
        let left = deadline.get_or_insert(now + limits.wait).saturating_duration_since(now);
        if left.is_zero() {
            break;
        }
        if is_first_round {
            session.status("waiting for the mirror");
        }
        to.pause(left.min(PAUSE))?;
    }

    // A script that has waited in vain must get an error. Otherwise it might retire the source while some
    // records are only there.
    if !limits.wait.is_zero() {
        for (_, source) in pending {
            source.located = Err(Refusal::NotMirrored);
        }
    }
    report(session, groups, map);
    Ok(())
}

/// Whether a later search may find the position, because the mirror has not copied the records up to it yet.
fn awaits_mirror(source: &Source) -> bool {
    matches!(source.located, Err(Refusal::NotMirrored) | Ok(Located { precision: Precision::Behind, .. }))
}

/// Reads the marks that the positions lack. A position that gets none keeps the reason in
/// [`Source::located`].
fn add_marks(
    session: &Session,
    from: &mut Cluster,
    groups: &mut Groups,
    limits: Limits,
) -> Result<(), Error> {
    let unmarked: Vec<_> =
        groups.values_mut().flatten().filter(|(_, source)| source.marks.is_none()).collect();
    let positions: BTreeSet<_> =
        unmarked.iter().map(|(partition, source)| ((*partition).clone(), source.committed.offset)).collect();
    let progress = session.reporter.progress("reading partitions", positions.len());
    let found = by_record::read_marks(from, &positions, limits.read_mib, &progress)?;

    for (partition, source) in unmarked {
        match &found[&(partition.clone(), source.committed.offset)] {
            Ok(marks) => source.marks = Some(marks.clone()),
            Err(refusal) => source.located = Err(refusal.clone()),
        }
        check_reachable(source)?;
    }
    Ok(())
}

/// Searches the target once for all these positions.
fn search(
    session: &Session,
    from: Option<&mut Cluster>,
    to: &mut Cluster,
    pending: &mut [Pending<'_>],
    map: &NameMap,
    limits: Limits,
) -> Result<(), Error> {
    let mut positions = Vec::new();
    for (partition, source) in &*pending {
        let marks = source.marks.as_ref().expect("only positions with marks are pending");
        positions.push(Sought { marks, source: partition, target: map.apply(partition) });
    }
    let progress = session.reporter.progress("searching partitions", positions.len());
    let answers = by_record::locate(to, from, &positions, limits.read_mib, &progress)?;

    for ((_, source), answer) in pending.iter_mut().zip(answers) {
        source.located = answer;
        check_reachable(source)?;
    }
    Ok(())
}

/// A broker that does not answer ends the command, because a plan would lack all of its partitions.
fn check_reachable(source: &Source) -> Result<(), Error> {
    match &source.located {
        Err(Refusal::Unreadable(why)) if why.cause == Cause::Unreachable => Err(why.clone().into()),
        _ => Ok(()),
    }
}

/// Tells the user what the searches assume, which positions may repeat records, and which were not found.
fn report(session: &Session, groups: &Groups, map: &NameMap) {
    let mut assumptions = Vec::new();
    let mut may_repeat = Vec::new();
    let mut refused = Vec::new();
    for (group, sources) in groups {
        for (partition, Source { located, .. }) in sources {
            let row = format!(
                "{} {}: {}",
                shown_name(group),
                map.apply(partition),
                Match::from_answer(located.as_ref()).name()
            );
            let Ok(located) = located else {
                refused.push(format!("{row}, so the plan leaves it out"));
                continue;
            };
            match located.precision {
                Precision::Found => {}
                Precision::Behind => may_repeat.push(format!(
                    "{row}: the mirror has not reached the position, so the group may read records again, and gets its \
                     unread ones only if the mirror goes on; --wait waits for it"
                )),
                Precision::Ambiguous => may_repeat.push(format!(
                    "{row}: some records cannot be told from unread ones, so the group may read them again"
                )),
            }
            for assumption in located.proof.assumptions() {
                if !assumptions.contains(assumption) {
                    assumptions.push(*assumption);
                }
            }
        }
    }

    for assumption in assumptions {
        session.note(&format!("the plan assumes that {assumption}"));
    }
    session.note_few(&may_repeat);
    session.note_few(&refused);
}
