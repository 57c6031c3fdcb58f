//! The rules about standbys, and about slots that stand still.

use milepost_positions::rules::{Alarm, Hit, Rule, RuleInfo, Severity, Survey, each_reader, shared};
use milepost_positions::{Listing, Reader};

use super::slots::Statistics;
use super::{Lsn, SYSTEM, ServerFacts, Slot};

/// Whether it is a slot for failover that somebody can still read.
fn is_for_failover(reader: &Reader) -> bool {
    reader
        .native
        .get::<Slot>()
        .is_some_and(|slot| slot.failover == Some(true) && !slot.temporary && slot.invalidity().is_none())
}

pub(super) fn primary(listing: &Listing) -> Option<ServerFacts> {
    listing.native.get().filter(|facts: &ServerFacts| !facts.server.is_standby)
}

fn statistics(listing: &Listing) -> Option<Statistics> {
    Some(listing.native.get::<ServerFacts>()?.server.statistics)
}

pub(super) fn earlier_statistics(listing: &Listing, survey: &Survey<'_>) -> Option<Statistics> {
    statistics(survey.earlier?.1.iter().find(|then| then.address == listing.address)?)
}

pub(super) const MISSING_ON_STANDBY: Rule = Rule {
    info: RuleInfo {
        id: "missing-on-standby",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "with a standby in the same command: it has no usable copy of a slot with `failover`. That is normal for a new slot, and for a standby that is never promoted",
        why: "after a failover to that standby, the reader creates a new slot at the end, and misses the changes in between",
        fix: "on the standby, set sync_replication_slots, hot_standby_feedback and primary_slot_name, and read its log",
    },
    is_loss: false,
    check: missing_on_standby,
};

fn missing_on_standby(listing: &Listing, survey: &Survey<'_>) -> Vec<Hit> {
    let Some(identifier) = primary(listing).and_then(|facts| facts.identifier) else { return Vec::new() };
    let follows =
        |facts: ServerFacts| facts.server.is_standby && facts.identifier.as_ref() == Some(&identifier);
    let standbys = Vec::from_iter(
        survey.listings_in(SYSTEM.name).filter(|other| other.native.get().is_some_and(follows)),
    );
    each_reader(listing, |reader| {
        let standby = standbys.iter().find(|standby| {
            let copy = standby.address.with_path(&reader.address.path);
            copy.is_within(&standby.address) && !standby.reader(&copy).is_some_and(is_for_failover)
        })?;
        let message = format!("the standby {} has no usable copy of the slot", standby.address.server());
        is_for_failover(reader)
            .then(|| Alarm::by_hand(Severity::Notice, message, MISSING_ON_STANDBY.info.fix))
    })
}

pub(super) const WAITS_FOR_STANDBY: Rule = Rule {
    info: RuleInfo {
        id: "waits-for-standby",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "a slot has `failover`, and `synchronized_standby_slots` names a slot that is inactive or missing",
        why: "the reader stays connected, but gets no change until that standby has confirmed it",
        fix: "start the standby, or remove its slot from synchronized_standby_slots",
    },
    is_loss: false,
    check: |listing, _| {
        let Some(name) = primary(listing).and_then(absent_standby) else { return Vec::new() };
        let message = format!("it waits for {name} of synchronized_standby_slots, which no standby reads");
        each_reader(listing, |reader| {
            is_for_failover(reader)
                .then(|| Alarm::by_hand(Severity::Warning, &message, WAITS_FOR_STANDBY.info.fix))
        })
    },
};

fn absent_standby(facts: ServerFacts) -> Option<String> {
    // Only a plain list is known to need each of its slots.
    let list = facts.server.synchronized_standby_slots.filter(|list| !list.contains('('))?;
    let is_read =
        |name: &str| facts.physical_slots.iter().any(|one| one.slot_name == name && one.active_pid.is_some());
    let mut names = list.split(',').map(|name| name.trim().trim_matches('"').to_ascii_lowercase());
    names.find(|name| !name.is_empty() && !is_read(name))
}

/// The lag of a healthy slot grows with the writes to other databases, and a failing reader is seldom connected. So neither counts.
pub(super) const UNMOVED_BETWEEN_LOOKS: Rule = Rule {
    info: RuleInfo {
        severity: Severity::Notice,
        finds: "a slot has decoded transactions, and its reader has confirmed none. That is normal if it confirms less often than `--for`",
        ..shared::UNMOVED_BETWEEN_LOOKS.info
    },
    is_loss: false,
    check: |listing, survey| {
        let Some((then, now)) = earlier_statistics(listing, survey).zip(statistics(listing)) else {
            return Vec::new();
        };
        each_reader(listing, |reader| {
            let (name, lsn) = (reader.address.name(), Lsn::of_reader(reader)?);
            let is_stuck = now.decoded.get(name)? > then.decoded.get(name)?
                && Lsn::of_reader(survey.earlier(&reader.address)?)? == lsn;
            let message =
                format!("the slot has decoded transactions between the two looks, but stayed at {lsn}");
            is_stuck.then(|| Alarm::by_hand(Severity::Notice, message, UNMOVED_BETWEEN_LOOKS.info.fix))
        })
    },
};
