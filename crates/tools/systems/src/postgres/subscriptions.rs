//! The rules about subscriptions that get no rows. They examine the listing of the subscriber.

use milepost_positions::Listing;
use milepost_positions::rules::{Alarm, Hit, Rule, RuleInfo, Severity, Survey};

use super::replication::{earlier_statistics, primary};
use super::slots::Subscription;
use super::{SYSTEM, ServerFacts};

pub(super) const SUBSCRIPTION_FAILING: Rule = Rule {
    info: RuleInfo {
        id: "subscription-failing",
        severity: Severity::Notice,
        exceptions: &[(
            Severity::Warning,
            "if the next look shows more errors or still no worker, or if `disable_on_error` has stopped it",
        )],
        needs: None,
        finds: "with the address of a subscriber: a subscription does not run, and is enabled or has had errors; or the first copy of a table has failed or does not start",
        why: "a subscription gets no rows while it cannot connect or cannot apply a change, and its slot holds all WAL from there on",
        fix: "read the error in the subscriber's log, and remove its cause",
    },
    is_loss: false,
    check: |listing, survey| {
        let earlier = earlier_statistics(listing, survey).unwrap_or_default().subscriptions;
        each_subscription(listing, |now| {
            failing(now, earlier.iter().find(|then| then.name == now.name && then.database == now.database))
        })
    },
};

fn failing(now: &Subscription, earlier: Option<&Subscription>) -> Option<Alarm> {
    let Subscription { name, errors, .. } = now;
    let fix = SUBSCRIPTION_FAILING.info.fix;
    let counted = |what: &str| format!("the subscription {name} {what}; its count of errors is {errors}");
    if earlier.is_some_and(|then| then.errors < now.errors) && now.is_enabled {
        return Some(Alarm::by_hand(Severity::Warning, counted("fails again and again"), fix));
    }
    // PostgreSQL counts no error if it lacks a free worker for the first copy of a table.
    if now.has_worker
        && now.tables_waiting > 0
        && earlier.is_some_and(|then| then.has_worker && then.tables_waiting == now.tables_waiting)
    {
        return Some(Alarm::by_hand(
            Severity::Warning,
            counted("has tables to copy, but copied none in two looks"),
            fix,
        ));
    }
    if now.has_worker && (now.is_copy_failing || now.tables_waiting > 0) {
        return Some(Alarm::by_hand(Severity::Notice, counted("has not copied all its tables yet"), fix));
    }
    if now.has_worker {
        return None;
    }

    // PostgreSQL counts no error of connecting, such as a wrong password or a missing slot.
    if now.is_enabled && earlier.is_some_and(|then| then.is_enabled && !then.has_worker) {
        return Some(Alarm::by_hand(
            Severity::Warning,
            counted("is enabled, but had no worker in two looks"),
            fix,
        ));
    }
    if !now.is_enabled && now.disables_on_error && now.errors > 0 {
        let fix = format!(
            "{fix}; then run ALTER SUBSCRIPTION with ENABLE. If you have disabled it yourself, clear its old errors with pg_stat_reset_subscription_stats"
        );
        return Some(Alarm::by_hand(
            Severity::Warning,
            counted("is disabled, probably by disable_on_error"),
            fix,
        ));
    }
    if now.is_enabled || now.errors > 0 {
        return Some(Alarm::by_hand(Severity::Notice, counted("does not run"), fix));
    }
    None
}

/// A subscription names its publisher only to a superuser, together with the password. So the match is by the name of the slot.
pub(super) const SLOT_MISSING: Rule = Rule {
    info: RuleInfo {
        id: "slot-missing",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "with the addresses of a subscriber and of another whole server: an enabled subscription has no worker, and no server in the command has its slot",
        why: "a new slot starts at the end of the WAL, so the subscription would run again and never get the changes in between",
        fix: "confirm in the subscriber's log that the slot does not exist. Do not just create it again: disable the subscription, set its slot_name to NONE and drop it. Back up its tables, delete from them only the rows that came from this publisher, and create the subscription again, so that it copies what the publisher has now",
    },
    is_loss: false,
    check: |listing, survey| {
        each_subscription(listing, |subscription| slot_missing(subscription, listing, survey))
    },
};

fn slot_missing(subscription: &Subscription, subscriber: &Listing, survey: &Survey<'_>) -> Option<Alarm> {
    if !subscription.is_enabled || subscription.has_worker {
        return None;
    }
    let slot = subscription.slot.as_ref()?;
    let mut all_slots = survey.listings_in(SYSTEM.name).flat_map(|listing| &listing.readers);
    if all_slots.any(|reader| reader.address.name() == slot) {
        return None;
    }

    let own = subscriber.native.get::<ServerFacts>()?;
    let is_other_server = |listing: &&Listing| {
        let facts = primary(listing);
        // The listing of one database lacks the slots of the others.
        listing.address.part(0).is_none()
            && facts.is_some_and(|facts| facts.host != own.host || facts.port != own.port)
    };
    let publisher = survey.listings_in(SYSTEM.name).find(is_other_server)?;
    let message = format!(
        "if {} is the publisher of the subscription {}: its slot {slot} does not exist there",
        publisher.address, subscription.name
    );
    Some(Alarm::by_hand(Severity::Warning, message, SLOT_MISSING.info.fix))
}

/// A standby has the subscriptions of its primary, but never runs them.
fn each_subscription(listing: &Listing, check: impl Fn(&Subscription) -> Option<Alarm>) -> Vec<Hit> {
    let Some(facts) = primary(listing) else { return Vec::new() };
    let mut hits = Vec::new();
    for subscription in &facts.server.statistics.subscriptions {
        let address = listing.address.with_path([&subscription.database]);
        if address.is_within(&listing.address)
            && let Some(alarm) = check(subscription)
        {
            hits.push(Hit { address, lane: None, alarm });
        }
    }
    hits
}
