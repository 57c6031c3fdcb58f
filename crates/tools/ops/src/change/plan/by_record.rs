//! Runs the searches of a copy or an import by record, and says what they rest on.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::{Cluster, Deadline, TopicPartition};
use milepost_kafka_admin::by_record::{Limits, Located, Match, Precision, Refusal, Remote};
use milepost_kafka_admin::gather::Source;
use milepost_kafka_admin::{Cause, NameMap, shown_name};

use crate::{Error, Session};

/// The time between two searches for a position that the mirror has not reached.
const PAUSE: Duration = Duration::from_secs(1);

/// The offsets to copy, by target group and source partition.
type Groups = BTreeMap<String, BTreeMap<TopicPartition, Source>>;

/// Sets [`Source::located`] everywhere. Without the cluster `from`, it has only the marks of a file.
pub(super) fn locate(
    session: &Session,
    (mut from, to): (Option<&mut Cluster>, &mut Cluster),
    groups: &mut Groups,
    map: &NameMap,
    limits: Limits,
) -> Result<(), Error> {
    let mut open: Vec<_> = groups.values_mut().flatten().collect();
    let mut from = from.as_mut().map(|cluster| Remote::new(cluster, limits.read_mib));
    let mut deadline = None;
    loop {
        let mut target = Remote::new(to, limits.read_mib);
        let progress = session.reporter.progress("searching partitions", open.len());
        for (partition, source) in &mut open {
            source.located = search(from.as_mut(), &mut target, (partition, source), map);
            match &source.located {
                _ if session.stop.is_set() => return Err(Error::Stopped),
                // Each further partition would wait as long.
                Err(Refusal::Unreadable(why)) if why.cause == Cause::Unreachable => {
                    return Err(why.clone().into());
                }
                _ => progress(1),
            }
        }
        drop((progress, target));
        open.retain(|(_, source)| {
            matches!(
                source.located,
                Err(Refusal::NotMirrored) | Ok(Located { precision: Precision::Behind, .. })
            )
        });
        let is_first = deadline.is_none();
        let left = deadline.get_or_insert_with(|| Deadline::after(limits.wait)).left();
        let Some(left) = left.filter(|_| !open.is_empty()) else { break };
        if is_first {
            session.status("waiting for the mirror");
        }
        to.pause(left.min(PAUSE))?;
    }
    // A script that waits must not retire the source while records are only there.
    for (_, source) in open.into_iter().filter(|_| !limits.wait.is_zero()) {
        source.located = Err(Refusal::NotMirrored);
    }
    report(session, groups, map);
    Ok(())
}

fn search(
    mut from: Option<&mut Remote<'_>>,
    target: &mut Remote<'_>,
    (partition, source): (&TopicPartition, &mut Source),
    map: &NameMap,
) -> Result<Located, Refusal> {
    let position = source.committed.offset;
    if let (Some(from), None) = (&mut from, &source.marks) {
        source.marks = Some(from.marks(partition, position)?);
    }
    // Somebody may have edited the offset in the file.
    let marks = source.marks.as_ref().filter(|marks| marks.position() == position).ok_or(Refusal::NoMarks)?;
    target.locate(&map.apply(partition), marks, from.map(|from| (from, partition)))
}

fn report(session: &Session, groups: &Groups, map: &NameMap) {
    let (mut assumptions, mut earlier, mut refused) = (Vec::new(), Vec::new(), Vec::new());
    for (group, sources) in groups {
        for (partition, Source { located, .. }) in sources {
            let row = format!(
                "{} {}: {}",
                shown_name(group),
                map.apply(partition),
                Match::of(located.as_ref()).name()
            );
            match located.as_ref().map(|located| located.precision) {
                Ok(Precision::Found) => {}
                Ok(Precision::Behind) => earlier.push(format!(
                    "{row}: the mirror has not reached the position, so the group may read records again, and gets its unread ones only if the mirror goes on; --wait waits for it"
                )),
                Ok(Precision::Ambiguous) => earlier.push(format!(
                    "{row}: some records cannot be told from unread ones, so the group may read them again"
                )),
                Err(_) => refused.push(format!("{row}, so the plan leaves it out")),
            }
            for assumption in located.iter().flat_map(|located| located.proof.assumptions()) {
                if !assumptions.contains(assumption) {
                    assumptions.push(*assumption);
                }
            }
        }
    }
    assumptions.iter().for_each(|assumption| session.note(&format!("the plan assumes that {assumption}")));
    session.note_few(&earlier);
    session.note_few(&refused);
}
