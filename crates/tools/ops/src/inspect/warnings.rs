//! The open warnings that `group describe` prints beside its table, in the words of `doctor`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_doctor::{Finding, Severity, over_time};
use milepost_history::Certainty;
use milepost_kafka_admin::recorded::uncommitted;
use milepost_kafka_admin::{counted, shown_name};

use crate::monitor::{Memory, Monitor, Owner};
use crate::pipeline::Poll;
use crate::recorded::{self, Wanted};
use crate::{Error, Session};

/// Returns a sentence for the first warning of each reader and rule. `is_brief` leaves out the facts that
/// explain it, because a statement has them.
pub(super) fn sentences<'a>(findings: impl Iterator<Item = &'a Finding>, is_brief: bool) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut sentences = Vec::new();
    for Finding { rule, subject, message, brief, .. } in
        findings.filter(|finding| finding.severity > Severity::Notice)
    {
        let reader = subject.group.as_deref().unwrap_or_default();
        // The table shows a position outside its log.
        if over_time::ALL.iter().any(|info| info.id == *rule) && seen.insert((reader, rule)) {
            let message = if is_brief { brief.as_ref().unwrap_or(message) } else { message };
            sentences.push(format!("{}: {rule}: {message}", shown_name(reader)));
        }
    }
    sentences
}

/// Notes the warnings about readers with addresses, by what a watcher on this machine has saved.
pub fn note_for_readers(session: &Session, poll: &Arc<Poll>) -> Result<(), Error> {
    let memory = Memory::load(session, Owner::AllAddresses, session.lag_limits()?);
    let mut monitor = Monitor::new(&session.clock).assessing(memory.with_saved_limits());
    monitor.observe_readers(poll);
    session.note_few(&sentences(monitor.findings(), false));
    Ok(())
}

/// Returns a sentence for each of these groups with an open skip in the recorded history.
pub(super) fn skips(session: &Session, cluster: &mut Cluster, groups: &[&str]) -> Result<Vec<String>, Error> {
    match read_skips(session, cluster, groups) {
        // The history is only an extra, so its failure must not replace the command's own result.
        Err(Error::Failed(why) | Error::Unreachable(why)) => Ok(vec![format!("not checked: skips: {why}")]),
        result => result,
    }
}

fn read_skips(session: &Session, cluster: &mut Cluster, groups: &[&str]) -> Result<Vec<String>, Error> {
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    // What the history lacks is a matter for `doctor`.
    let (quiet_session, _) = session.with_notes();
    let mut found =
        recorded::load(&quiet_session, cluster, &Wanted { groups: Some(groups), ..Wanted::default() })?;
    uncommitted::add_to(cluster, &mut found.history)?;

    let mut counts: BTreeMap<&str, i64> = BTreeMap::new();
    for skip in found.unconfirmed_skips(session.clock.now())? {
        let count = skip.offsets.end.0 - skip.offsets.start.0;
        if skip.evidence != Certainty::Unverified {
            *counts.entry(&skip.event.group).or_default() += count;
        }
    }
    let sentence = |(group, count): (&str, i64)| {
        format!(
            "{}: skipped-records: up to {} passed unread; see `milepost doctor`",
            shown_name(group),
            counted(count, "offset")
        )
    };
    Ok(counts.into_iter().map(sentence).collect())
}
