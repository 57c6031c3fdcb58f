//! Checks, with the facts that `doctor` uses, whether the reader of a slot gets the changes that an undo
//! brings back, and whether it may still need a keeper.
//!
//! A subscription asks for the changes after its own position. Suppose that a move takes its slot from 100 to
//! 200. An own position of 120 is harmless: the subscription had applied these changes before the move, and
//! gets the rest after the undo. At 250 it has run since the move, and would skip from 100 to 200 again.

use milepost_positions::rules::Survey;
use milepost_positions::{
    Effort, Hazard, HazardKind, LastCopy, Listing, Plan, Problem, Reader, Saved, keeper,
};

use super::own_positions::{may_have_own_position, own_positions, reader_past_keeper};
use super::slots::LANE;
use super::{ALIAS, Lsn, SYSTEM};
use crate::Context;

/// The listing of a slot's database, followed by those of the command's other PostgreSQL servers.
struct Servers {
    listings: Vec<Listing>,
    /// Why servers or their subscriptions are missing.
    unseen: Vec<Problem>,
}

impl Servers {
    fn read(slots: &Listing, context: &Context) -> Self {
        let mut servers = Self { listings: vec![slots.clone()], unseen: slots.unseen.clone() };
        for address in
            context.related.iter().filter(|address| SYSTEM.schemes.contains(&address.scheme.as_str()))
        {
            // The profile may have an alias for the slot's server that the slot's own address lacks.
            if address.server() == slots.address.server() && address.option(ALIAS).is_some() {
                servers.listings.push(Listing { address: address.clone(), ..slots.clone() });
            }
            // Each database shows the subscriptions of its whole server.
            if servers.listings.iter().any(|listing| listing.address.server() == address.server()) {
                continue;
            }
            let database = address.with_path(address.part(0));
            match (context.open)(&database).and_then(|mut adapter| adapter.read(Effort::Routine)) {
                Ok(listing) => servers.listings.push(listing),
                Err(problem) => servers.unseen.push(problem.about(database)),
            }
        }
        servers
    }
}

/// Adds a hazard to the plan of a restore if the slot's reader would skip the restored changes again, or if
/// that cannot be ruled out. `slots` is the listing of the slot's database, with its subscriptions.
pub(super) fn check_reader(
    plan: &mut Plan,
    slot: &Reader,
    saved: &Saved,
    slots: &Listing,
    context: &Context,
) {
    let Some(restored) = saved.lane(LANE).and_then(|lane| Lsn::from_position(&lane.position)) else { return };
    let Some(keeper) = saved.keeper.as_ref().and_then(|name| slots.reader(&slot.address.sibling(name)))
    else {
        return;
    };
    if !may_have_own_position(keeper) && !may_have_own_position(slot) {
        return;
    }

    // Without the log of the move, any step beyond the restored position may have come after the move.
    let skipped_to = saved.skipped_to.get(LANE).and_then(Lsn::from_position).unwrap_or(restored);
    let servers = Servers::read(slots, context);
    let positions = own_positions(slots, &Survey::new(context.now(), &servers.listings));
    if let Some(own) = positions.iter().find(|own| own.slot.is_same(&slot.address)) {
        if own.lsn > skipped_to {
            let message = format!(
                "{} has run since the move and is at {}, so it would skip the changes after {restored} again",
                own.reader, own.lsn
            );
            let advice =
                format!("set its own position back first: {}", (own.fix)(restored, "repeat this command"));
            plan.hazards.push(Hazard::new(HazardKind::NotBroughtBack, message, advice));
        } else if own.lsn > restored && !plan.is_noop() && Lsn::from_slot(slot) != Some(skipped_to) {
            // The slot has moved again, perhaps by a move that this log of operations lacks. So the reader
            // may have got to its position without the changes before it.
            let message = format!(
                "the slot has moved again since the move, and {} is at {}; milepost cannot tell whether it has got all changes from {restored} up to there",
                own.reader, own.lsn
            );
            let advice = format!(
                "if it lacks some, set its own position back first: {}",
                (own.fix)(restored, "repeat this command")
            );
            plan.hazards.push(Hazard::new(HazardKind::UncheckedRewind, message, advice));
        }
        return;
    }

    // A reader stores its own position before it confirms it, so a slot that has not moved since proves
    // nothing.
    if plan.is_noop() {
        return;
    }
    let why = servers.unseen.first().map_or_else(String::new, |problem| format!(" ({problem})"));
    plan.hazards.push(Hazard::new(
        HazardKind::UncheckedRewind,
        format!(
            "milepost cannot see the own position of the slot's reader{why}; if the reader has run since the move, it skips the restored changes again"
        ),
        format!(
            "use a profile that also lists the subscriber or the Connect cluster, with ?{ALIAS}= if they know this server by another name, or in that case set its position to {restored} yourself"
        ),
    ));
}

/// Returns the changes of which a keeper may have the last copy. `slots` is the listing of its database.
pub(super) fn last_copy(keeper: &Reader, slots: &Listing, context: &Context) -> Option<LastCopy> {
    // A keeper without a position holds nothing.
    let kept = Lsn::from_slot(keeper)?;

    if may_have_own_position(keeper) {
        let servers = Servers::read(slots, context);
        let positions = own_positions(slots, &Survey::new(context.now(), &servers.listings));
        if let Some(reader) = reader_past_keeper(slots, keeper, kept, &positions) {
            let records = format!("changes after {kept} that {reader} has never got");
            return Some(LastCopy { records, outlasts_undo: true });
        }
    }

    // A slot at the keeper's position proves nothing, because it may belong to another reader.
    let has_only_keepers = slots.readers.iter().all(|slot| keeper::creation_time(&slot.address).is_some());
    Some(LastCopy {
        records: format!("the changes that a move has passed after {kept}"),
        outlasts_undo: has_only_keepers,
    })
}
