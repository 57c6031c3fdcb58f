//! `two_phase` and `failover`, which the copy of a slot lacks. Only a command of the replication protocol
//! sets them again.
//!
//! The undo takes the slot back only on the primary, so a standby still skips the changes. It logs `cannot
//! synchronize local slot` until the reader has passed them.

use milepost_positions::{Address, Hazard, HazardKind, Reader, Target};
use serde::Deserialize as _;

use super::slots::{Look, Slot};

/// The first version whose `ALTER_REPLICATION_SLOT` sets `two_phase`. It sets `failover` wherever that
/// exists.
const ALTERS_TWO_PHASE_FROM_VERSION: u32 = 180_000;

/// The options that are set on a slot.
#[derive(Debug, Default)]
pub(super) struct SlotOptions {
    /// The names of the options that the server can set again on a copy.
    settable: Vec<&'static str>,
    /// Whether the slot has `two_phase`, and the server is too old to set it again.
    has_fixed_two_phase: bool,
}

impl SlotOptions {
    pub(super) fn from_slot(slot: &Slot, version: u32) -> Self {
        let mut options = Self::default();
        if slot.has_two_phase() {
            if version >= ALTERS_TWO_PHASE_FROM_VERSION {
                options.settable.push("two_phase");
            } else {
                options.has_fixed_two_phase = true;
            }
        }
        if slot.failover == Some(true) {
            options.settable.push("failover");
        }
        options
    }

    /// Returns the options that the slot must have after an undo: its present ones, or its saved ones if the
    /// slot is gone.
    pub(super) fn to_restore(look: &Look, reader: &Reader, target: &Target) -> Self {
        let saved_slot = match target {
            Target::Saved(saved) => Slot::deserialize(&saved.native).ok(),
            _ => None,
        };
        match look.slot(&reader.address).or(saved_slot.as_ref()) {
            Some(slot) => Self::from_slot(slot, look.server.version),
            None => Self::default(),
        }
    }

    /// Returns the command that sets the options, or `None` if there is nothing to set.
    pub(super) fn command(&self, slot: &str) -> Option<String> {
        if self.settable.is_empty() {
            return None;
        }
        let options: Vec<String> = self.settable.iter().map(|name| format!("{name} true")).collect();
        // The name needs no escaping, because the name of a slot has only letters, digits and underscores.
        Some(format!("ALTER_REPLICATION_SLOT \"{slot}\" ({})", options.join(", ")))
    }

    /// Describes the options that an undo cannot bring back.
    pub(super) fn lost_by_undo(&self, look: &Look) -> Vec<String> {
        let mut losses = Vec::new();
        if self.has_fixed_two_phase {
            losses.push(
                "the slot comes back without two_phase, which PostgreSQL can set again only since version 18"
                    .to_owned(),
            );
        }
        if let Some(refusal) = &look.replication_refusal
            && !self.settable.is_empty()
        {
            losses.push(format!(
                "the slot comes back without {}, because the server refuses a replication connection: {refusal}",
                self.settable.join(" and ")
            ));
        }
        losses
    }

    /// Returns the hazard of an undo of a slot with `two_phase`. A copy does not remember which prepared
    /// transactions the slot has sent.
    pub(super) fn undo_hazard(&self) -> Option<Hazard> {
        if !self.has_fixed_two_phase && !self.settable.contains(&"two_phase") {
            return None;
        }
        Some(Hazard::new(
            HazardKind::UncheckedRewind,
            "the slot has two_phase, and its copy can send a transaction again that the reader has prepared already; a subscription then waits for its own prepared transaction, and gets no more rows",
            "go on only if the reader holds no prepared transaction of this slot; on a subscriber, those are named pg_gid_… in pg_prepared_xacts",
        ))
    }

    /// Returns what the plan of an undo says about the options.
    pub(super) fn undo_notes(&self, look: &Look, address: &Address) -> Vec<String> {
        let mut notes = self.lost_by_undo(look);
        if let Some(command) = self.command(address.name()) {
            if look.replication_refusal.is_some() {
                notes.push(manual_advice(&command));
            } else {
                notes.push(format!("a copy has no options, so milepost then runs {command}"));
            }
        }
        if self.settable.contains(&"failover") {
            notes.push(
                "a standby can keep its copy of the slot at the position of the move, and stop synchronizing slots until the reader has passed that; \
                 a failover before then skips the changes"
                    .to_owned(),
            );
        }
        notes
    }
}

/// Tells the user how to run a command of the replication protocol that milepost cannot send.
pub(super) fn manual_advice(command: &str) -> String {
    format!(
        "to set the options, connect psql to the slot's database with replication=database, and run {command}"
    )
}
