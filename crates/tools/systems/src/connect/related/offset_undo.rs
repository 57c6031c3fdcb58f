//! Takes Debezium's offset back together with its slot. Otherwise the connector would skip the restored
//! changes again.

use milepost_positions::{
    Activity, Address, Cause, Effect, Effort, Listing, Place, Plan, Position, Problem, Reader, Step, Target,
    Undo,
};
use serde_json::json;

use super::{Connectors, reads_slot};
use crate::Context;
use crate::connect::offsets::parse_json;
use crate::connect::slots::streaming_position;
use crate::postgres::{self, Lsn};

/// The change of one connector's offset.
pub(crate) struct OffsetUndo {
    connector: Reader,
    step: Step,
}

impl OffsetUndo {
    /// Adds the offset to the plan that restores a slot, if a connector that certainly reads this slot is
    /// ahead of it.
    pub(crate) fn plan(
        plan: &mut Plan,
        connectors: &Connectors,
        context: &Context,
        slot: &Address,
        slots: &Listing,
    ) -> Result<Option<Self>, Problem> {
        // Only a restore with a usable keeper can bring changes back, and only such a plan has a keeper that
        // stays.
        if plan.keeper_stays.is_none() || plan.changes().any(|step| matches!(step.effect, Effect::Skips(_))) {
            return Ok(None);
        }
        let Some(restored) = plan.steps.first().and_then(|step| Lsn::from_position(&step.to)) else {
            return Ok(None);
        };

        let found = connectors
            .readers
            .iter()
            .find_map(|connector| Self::for_connector(context, connector, slot, slots, restored));
        let Some(undo) = found else { return Ok(None) };

        let address = &undo.connector.address;
        if let Activity::Active(how_to_stop) = &undo.connector.activity {
            return Err(Problem::other(format!(
                "the offset of {address} must go back too, so stop it first: {how_to_stop}"
            )));
        }

        // The user need not set the offset by hand, so the advice about that goes.
        let advice_by_hand = postgres::own_position_advice(restored);
        plan.notes.retain(|note| !advice_by_hand.contains(note));
        plan.notes.push(format!(
            "milepost also sets the offset of the connector {address} to {restored}, so it gets all changes from there again, also those that it has"
        ));
        plan.limit_undo(format!("it does not restore the connector's present offset, {}", undo.step.from));

        // The slot may be back already, after an undo that did not know the connector. The plan must still
        // count as a change.
        for step in plan.steps.iter_mut().filter(|step| step.effect == Effect::Nothing) {
            step.effect = Effect::Replays(None);
        }
        Ok(Some(undo))
    }

    /// Returns the change that takes this connector's offset back to `restored`, if it certainly reads the
    /// slot and is ahead of it.
    fn for_connector(
        context: &Context,
        connector: &Reader,
        slot: &Address,
        slots: &Listing,
        restored: Lsn,
    ) -> Option<Self> {
        let (lane, (source, lsns)) =
            connector.lanes.iter().find_map(|lane| Some((lane, streaming_position(connector, lane)?)))?;
        if lsns.highest <= restored.0 || !reads_slot(context, connector, &source, slot, slots) {
            return None;
        }

        // An offset names an event that is done, and the first restored row may begin exactly at the slot's
        // position.
        let done = restored.0.saturating_sub(1);
        let mut offset = parse_json(&lane.position.place()?.text)?;
        let fields = offset.as_object_mut()?;
        fields.insert("lsn".to_owned(), json!(done));
        fields.insert("lsn_proc".to_owned(), json!(done));
        fields.insert("lsn_commit".to_owned(), json!(restored.0));

        let step =
            Step::new(&lane.name, &lane.position, Position::At(Place::opaque(offset.to_string())), None);
        Some(Self { connector: connector.clone(), step })
    }

    /// Writes the offset. The slot has been restored before, so a failure leaves the undo incomplete.
    pub(crate) fn apply(self, context: &Context) -> Result<(), Problem> {
        self.write(context).map_err(|problem| Problem {
            cause: Cause::Incomplete,
            message: format!(
                "the slot is back, but not the offset of {}; keep it stopped, and run the move's `group snapshot restore`: {problem}",
                self.connector.address
            ),
        })
    }

    /// Writes the offset, and reads it back.
    fn write(&self, context: &Context) -> Result<(), Problem> {
        let mut adapter = (context.open)(&self.connector.address)?;
        let plan = Plan::new(vec![self.step.clone()], Undo::Exact);
        // Connect's adapter writes the steps of the plan, and ignores the target.
        adapter.apply(&self.connector, &Target::File(String::new()), &plan)?;

        let listing = adapter.read(Effort::Routine)?;
        let stored = listing.readers.first().and_then(|reader| reader.lane(&self.step.lane));
        if stored.is_some_and(|lane| lane.position.is_same(&self.step.to)) {
            return Ok(());
        }
        Err(Problem::other("Connect accepted the offset, but shows another one"))
    }
}
