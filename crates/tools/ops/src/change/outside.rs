//! Warns before a move while a consumer without membership commits for the group. The cluster accepts such a
//! move, and the next commit overwrites it.

use std::collections::BTreeMap;

use milepost_client::groups::{GroupDescription, GroupKind};
use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::{checkup, few, shown_name};

use super::stopped::StoppedGroups;
use crate::{Code, Remark, Session};

/// Warns about each stopped group for which a consumer without membership commits, or may commit. Returns
/// those groups, by name.
pub(super) fn warn(session: &Session, stopped: &StoppedGroups) -> BTreeMap<String, Outside> {
    // The log does not show when the members of other kinds of groups have left.
    let can_be_judged = |group: &GroupDescription| {
        !group.exists() || matches!(group.kind, GroupKind::Classic | GroupKind::Consumer)
    };
    let StoppedGroups { descriptions, recent: ledger, unseen, .. } = stopped;
    let now = session.clock.now();
    let mut found = BTreeMap::new();
    let mut unknown = Vec::new();
    for (name, group) in descriptions.iter().filter(|(_, group)| can_be_judged(group)) {
        if let Some(last) = ledger.outside_commit(name, now) {
            // The commit's time is from another clock, and may lie in the future. Its age is then shown as 0.
            let message = format!(
                "{}: a consumer without membership seems to be committing, last {}s ago; its next commit overwrites this change",
                shown_name(name),
                now.0.saturating_sub(last.0).max(0) / 1000
            );
            let warning = Remark::manual(Code::MayBeOverwritten, message, "stop it first");
            // A rewind that is overwritten brings back no record.
            session.warn(Remark { may_lose_records: true, ..warning });
            found.insert(name.clone(), Outside::Committing(last));
        } else if let Some(why) = unseen
            && group.exists()
        {
            // A missing permission says nothing about this group. But offsets without any past member do
            // suggest a consumer that uses `assign()`.
            let has_had_members = checkup::kind(group) != Some(milepost_doctor::GroupKind::OffsetsOnly);
            let is_routine = why.is_withheld() && has_had_members;
            if !(is_routine && session.is_brief) {
                unknown.push(name.as_str());
            }
            found.insert(name.clone(), if is_routine { Outside::Withheld } else { Outside::Unknown });
        }
    }

    if let Some(why) = unseen
        && !unknown.is_empty()
    {
        let why = if why.is_withheld() { String::new() } else { format!(" ({why})") };
        let message = format!(
            "{}: cannot check whether a consumer without membership is committing{why}",
            few(unknown)
        );
        session.warn(Remark::manual(
            Code::MayBeOverwritten,
            message,
            "if one is, stop it, or it overwrites the change",
        ));
    }
    found
}
