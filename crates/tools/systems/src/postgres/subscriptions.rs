//! The rules about subscriptions that get no rows. They examine the listing of the subscriber.

use milepost_positions::Listing;
use milepost_positions::rules::{Alarm, Hit, Rule, RuleInfo, Severity, Survey};

use super::replication::{earlier_statistics, primary_facts};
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
        let earlier_subscriptions = earlier_statistics(listing, survey).unwrap_or_default().subscriptions;
        each_subscription(listing, |subscription| {
            let earlier = earlier_subscriptions.iter().find(|earlier| {
                earlier.name == subscription.name && earlier.database == subscription.database
            });
            failing(subscription, earlier)
        })
    },
};

/// Reports a subscription that gets no rows. `earlier` is the same subscription in the previous look.
///
/// A single look mostly gives a notice, because the subscription may be just starting. The same trouble in two looks is a warning.
fn failing(subscription: &Subscription, earlier: Option<&Subscription>) -> Option<Alarm> {
    let Subscription { name, errors, is_enabled, has_worker, tables_waiting, .. } = subscription;
    let fix = SUBSCRIPTION_FAILING.info.fix;
    let message =
        |trouble: &str| format!("the subscription {name} {trouble}; its count of errors is {errors}");

    if *is_enabled && earlier.is_some_and(|earlier| earlier.errors < *errors) {
        return Some(Alarm::by_hand(Severity::Warning, message("fails again and again"), fix));
    }

    if *has_worker {
        // PostgreSQL counts no error if it lacks a free worker for the first copy of a table.
        let is_unchanged =
            earlier.is_some_and(|earlier| earlier.has_worker && earlier.tables_waiting == *tables_waiting);
        if *tables_waiting > 0 && is_unchanged {
            let message = message("has tables to copy, but copied none in two looks");
            return Some(Alarm::by_hand(Severity::Warning, message, fix));
        }
        if *tables_waiting > 0 || subscription.is_copy_failing {
            return Some(Alarm::by_hand(Severity::Notice, message("has not copied all its tables yet"), fix));
        }
        return None;
    }

    // PostgreSQL counts no error of connecting, such as a wrong password or a missing slot.
    if *is_enabled && earlier.is_some_and(|earlier| earlier.is_enabled && !earlier.has_worker) {
        let message = message("is enabled, but had no worker in two looks");
        return Some(Alarm::by_hand(Severity::Warning, message, fix));
    }
    if !is_enabled && subscription.disables_on_error && *errors > 0 {
        let fix = format!(
            "{fix}; then run ALTER SUBSCRIPTION with ENABLE. If you have disabled it yourself, clear its old errors with pg_stat_reset_subscription_stats"
        );
        return Some(Alarm::by_hand(
            Severity::Warning,
            message("is disabled, probably by disable_on_error"),
            fix,
        ));
    }
    if *is_enabled || *errors > 0 {
        return Some(Alarm::by_hand(Severity::Notice, message("does not run"), fix));
    }

    // A subscription that is disabled without any error was stopped on purpose.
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

/// Warns of an enabled subscription without a worker whose slot is on none of the command's servers, if one of them could be its publisher.
fn slot_missing(subscription: &Subscription, subscriber: &Listing, survey: &Survey<'_>) -> Option<Alarm> {
    if !subscription.is_enabled || subscription.has_worker {
        return None;
    }
    let slot = subscription.slot.as_ref()?;
    let mut all_slots = survey.listings_in(SYSTEM.name).flat_map(|listing| &listing.readers);
    if all_slots.any(|reader| reader.address.name() == slot) {
        return None;
    }

    let subscriber_facts = subscriber.native.get::<ServerFacts>()?;
    let could_be_publisher = |listing: &&Listing| {
        // The listing of one database lacks the slots of the others, so it cannot show that a slot is missing.
        if listing.address.part(0).is_some() {
            return false;
        }
        let Some(facts) = primary_facts(listing) else { return false };
        facts.host != subscriber_facts.host || facts.port != subscriber_facts.port
    };
    let publisher = survey.listings_in(SYSTEM.name).find(could_be_publisher)?;
    let message = format!(
        "if {} is the publisher of the subscription {}: its slot {slot} does not exist there",
        publisher.address, subscription.name
    );
    Some(Alarm::by_hand(Severity::Warning, message, SLOT_MISSING.info.fix))
}

/// Applies a check to each subscription within the listing's address.
fn each_subscription(listing: &Listing, check: impl Fn(&Subscription) -> Option<Alarm>) -> Vec<Hit> {
    // A standby has the subscriptions of its primary, but never runs them.
    let Some(facts) = primary_facts(listing) else { return Vec::new() };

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
