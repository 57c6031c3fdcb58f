//! The open warnings that `group describe` points to. `doctor` explains them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_doctor::{Command, Finding, Severity, over_time};
use milepost_history::Certainty;
use milepost_kafka_admin::recorded::uncommitted;
use milepost_kafka_admin::{few, shown_name};

use crate::doctor::FixFlags;
use crate::monitor::{Memory, Monitor, Owner};
use crate::pipeline::Poll;
use crate::recorded::{self, Wanted};
use crate::{Error, Session};

/// Whether a table of positions needs a note about this finding. The table shows a position outside its log.
fn is_worth_a_note(finding: &Finding) -> bool {
    finding.severity > Severity::Notice && over_time::ALL.iter().any(|info| info.id == finding.rule)
}

/// Notes the first warning of each rule about each reader with an address, by what a watcher on this machine
/// has saved.
pub fn note_for_readers(session: &Session, poll: &Arc<Poll>) -> Result<(), Error> {
    let memory = Memory::load(session, Owner::AllAddresses, session.lag_limits()?);
    let mut monitor = Monitor::new(&session.clock).assessing(memory.with_saved_limits());
    monitor.observe_readers(poll);

    let mut seen = BTreeSet::new();
    let mut sentences = Vec::new();
    for finding in monitor.findings().filter(|finding| is_worth_a_note(finding)) {
        let reader = finding.subject.group.as_deref().unwrap_or_default();
        if seen.insert((reader, finding.rule)) {
            sentences.push(format!("{}: {}: {}", shown_name(reader), finding.rule, finding.summary()));
        }
    }
    session.note_few(&sentences);
    Ok(())
}

/// The Kafka groups that have warnings, with the ids of their rules.
#[derive(Default)]
pub(super) struct Warned {
    rules: BTreeMap<String, BTreeSet<&'static str>>,
}

impl Warned {
    pub(super) fn add_findings(&mut self, group: &str, findings: &[Finding]) {
        for finding in findings.iter().filter(|finding| is_worth_a_note(finding)) {
            self.rules.entry(group.to_owned()).or_default().insert(finding.rule);
        }
    }

    /// Adds the result of [`groups_with_skips`].
    pub(super) fn add_skips(
        &mut self,
        session: &Session,
        found: Result<BTreeSet<String>, Error>,
    ) -> Result<(), Error> {
        match found {
            Ok(groups) => {
                for group in groups {
                    self.rules.entry(group).or_default().insert("skipped-records");
                }
            }
            // The history is only an extra, so its failure must not replace the command's own result.
            Err(Error::Failed(why) | Error::Unreachable(why)) => {
                session.note(&format!("not checked: skips: {why}"));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Names the groups, the rules and the command that explains them. `None` if there is no warning.
    pub(super) fn sentence(&self, session: &Session) -> Option<String> {
        let groups: Vec<&str> = self.rules.keys().map(String::as_str).collect();
        let doctor = match groups[..] {
            [] => return None,
            [group] => Command::new("doctor", &[group]),
            _ => Command::new("doctor", &[]),
        };
        let rules: BTreeSet<&str> = self.rules.values().flatten().copied().collect();
        let command = FixFlags::for_cluster(session).command(&doctor);
        Some(format!("{}: {}; see `{command}`", few(groups), few(rules)))
    }
}

/// Returns each of these groups that has an open skip in the recorded history.
pub(super) fn groups_with_skips(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&str],
) -> Result<BTreeSet<String>, Error> {
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    // What the history lacks is a matter for `doctor`.
    let (quiet_session, _) = session.with_notes();
    let mut found =
        recorded::load(&quiet_session, cluster, &Wanted { groups: Some(groups), ..Wanted::default() })?;
    uncommitted::add_to(cluster, &mut found.history)?;

    let skips = found.unconfirmed_skips(session.clock.now())?;
    let verified = skips.iter().filter(|skip| skip.evidence != Certainty::Unverified);
    Ok(verified.map(|skip| skip.event.group.to_string()).collect())
}
