//! Moves. A slot only advances; it goes back by being replaced with its keeper, a copy from before the move.

use milepost_positions::{
    Effect, Loss, Margin, Measure, Plan, Position, Problem, Reader, Room, Saved, Step, Target, Undo,
};

use super::Lsn;
use super::options::SlotOptions;
use super::own_positions::{after_duplicate_key, set_origin_statement};
use super::slots::{LANE, Look, Slot};

const ADVANCES_FROM_VERSION: u32 = 110_000;
const COPIES_FROM_VERSION: u32 = 120_000;

/// How a plan gets to its target.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Way {
    Stay,
    Advance(Lsn),
    /// The slot is dropped, if it exists, and this keeper is copied to its name.
    FromKeeper(String),
}

/// Plans a move of a slot. A restore that has a usable keeper also gets advice about the reader's own
/// position.
pub(super) fn plan(look: &Look, reader: &Reader, target: &Target) -> Result<(Plan, Way), Problem> {
    let to = destination(look, reader, target)?;
    let (mut plan, way) = plan_slot(look, reader, target, to)?;

    // A reader stores its own position before it confirms it, so not even an unchanged slot proves that the
    // reader has not run.
    if let Target::Saved(saved) = target
        && let Ok(keeper) = usable_keeper(look, reader, saved, to)
    {
        plan.notes.extend(own_position_advice(to));
        plan.keeper_stays = Some(format!(
            "release it when the reader has got the changes; until then {}",
            keeper_cost(keeper)
        ));
    }
    Ok((plan, way))
}

/// Returns the notes that tell the user how to take the reader's own position back to `to`, together with the
/// slot.
pub(crate) fn own_position_advice(to: Lsn) -> [String; 4] {
    [
        "a subscription and Debezium also store a position of their own; if the reader has run since the move, it skips the same changes again".to_owned(),
        format!("in that case, set its position to {to} before you start it; it then gets all changes from there again, also those that it has"),
        format!(
            "for Debezium, that is the connector's offset; for a subscription, run in its database on the subscriber: {}",
            set_origin_statement("NAME", to)
        ),
        after_duplicate_key(),
    ]
}

/// Describes what a keeper costs the server. The slot is the keeper, or the slot of which the keeper will be
/// a copy.
fn keeper_cost(slot: &Slot) -> String {
    let start = match slot.restart_lsn {
        Some(start) => format!(" from {start} on"),
        None => String::new(),
    };
    format!("it takes a slot, and holds all WAL{start} and old rows of the catalogs on the server's disk")
}

/// Plans how the slot itself gets to `to`: it stays, it advances, or its keeper replaces it.
fn plan_slot(look: &Look, reader: &Reader, target: &Target, to: Lsn) -> Result<(Plan, Way), Problem> {
    let slot = look.slot(&reader.address);
    if slot.is_some_and(|slot| slot.is_synced(&look.facts())) {
        return Err(Problem::other("this standby only has a copy of the slot; move it on the primary"));
    }

    let from = reader.lane(LANE).map_or(&Position::Never, |lane| &lane.position);
    let distance = Lsn::from_position(from).map(|from| from.distance(to));
    let step = Step::new(LANE, from, Position::At(to.place()), distance);

    // A valid slot can stay or advance by itself. In all other cases, only a keeper gets it to the target.
    let obstacle = match slot {
        None => "the slot does not exist, and a new one would start at the end".to_owned(),
        Some(slot) => match (slot.why_invalid(), step.effect) {
            (Some(why), _) => why,
            (None, Effect::Replays(_)) => {
                format!("the slot is at {from}, and PostgreSQL cannot move it back to {to}")
            }
            (None, Effect::Nothing) => return Ok((Plan::new(vec![step], Undo::Exact), Way::Stay)),
            (None, Effect::Skips(_) | Effect::Changes) => {
                return Ok((plan_advance(look, slot, step)?, Way::Advance(to)));
            }
        },
    };

    let keeper = match target {
        Target::Saved(saved) => usable_keeper(look, reader, saved, to),
        _ => Err("only the undo of a move can bring it back".to_owned()),
    };
    let keeper = keeper.map_err(|why| Problem::other(format!("{obstacle}; {why}")))?;

    let mut plan = plan_from_keeper(slot, keeper, step);
    let options = SlotOptions::to_restore(look, reader, target);
    plan.notes.extend(options.undo_notes(look, &reader.address));
    plan.hazards.extend(options.undo_hazard());
    Ok((plan, Way::FromKeeper(keeper.slot_name.clone())))
}

/// Returns the end of the WAL as the reader's listing has it.
fn listed_end(reader: &Reader) -> Option<Lsn> {
    Lsn::parse(&reader.lane(LANE)?.end.get()?.text)
}

/// Returns the LSN that a target means.
fn destination(look: &Look, reader: &Reader, target: &Target) -> Result<Lsn, Problem> {
    let invalid = |why: &str| {
        Problem::invalid(format!(
            "{why}; a slot can only skip changes, up to latest or an LSN such as 0/1BDE280"
        ))
    };
    match target {
        // The plan is checked against the listing, and a busy server has written more since then.
        Target::Latest => listed_end(reader).or(look.server.end).ok_or_else(|| {
            Problem::other(format!(
                "the end of the WAL is unknown: {}; give an LSN such as 0/1BDE280",
                look.why_no_end()
            ))
        }),
        Target::Place(text) => Lsn::parse(text).ok_or_else(|| invalid(&format!("invalid target {text:?}"))),
        Target::Earliest => Err(invalid("a slot has nothing before its position")),
        Target::Shift(_) => Err(invalid("PostgreSQL does not count the changes in a slot")),
        Target::Since(_) => Err(invalid("PostgreSQL cannot find the LSN of a time")),
        Target::File(_) => Err(invalid("a slot takes no file")),
        Target::Saved(saved) => {
            saved.lane(LANE).and_then(|lane| Lsn::from_position(&lane.position)).ok_or_else(|| {
                Problem::other("the slot did not exist then, and milepost drops no slot of an application")
            })
        }
    }
}

/// Plans a move forward, with a keeper for its undo if the server can hold one.
fn plan_advance(look: &Look, slot: &Slot, step: Step) -> Result<Plan, Problem> {
    if look.server.version < ADVANCES_FROM_VERSION {
        return Err(Problem::other("PostgreSQL 10 cannot move a slot; that needs 11 or later"));
    }

    // The server may delete the WAL that the slot has passed.
    let deletes = if let Effect::Skips(amount) = step.effect { amount } else { None };
    let mut plan = Plan::new(vec![Step { deletes, ..step }], Undo::Exact);
    plan.notes.push("a crash before the server's next checkpoint can take the slot back".to_owned());

    if let Some(why) = why_no_keeper(look, slot) {
        plan.undo = Undo::Impossible(why);
        return Ok(plan);
    }

    let (host, port) = &look.host;
    let slots_max = look.server.settings.max_replication_slots;
    let unused = slots_max.saturating_sub(look.slots.len()) as u64;
    plan.room = Room::for_keepers(format!("{host}:{port}"), "max_replication_slots", unused);
    if plan.room.is_none() {
        plan.undo = Undo::Impossible(format!(
            "max_replication_slots ({slots_max}) leaves no slot for a keeper, because the last one stays free for backups"
        ));
        return Ok(plan);
    }

    plan.keeper = Some(keeper_cost(slot));
    add_undo_limits(&mut plan, look, slot);
    Ok(plan)
}

/// Returns why the server cannot make or hold a keeper for this slot, or `None` if it can.
fn why_no_keeper(look: &Look, slot: &Slot) -> Option<String> {
    if look.server.version < COPIES_FROM_VERSION {
        return Some("PostgreSQL 11 cannot copy a slot".to_owned());
    }
    if slot.safe_wal_size.is_some_and(|left| left <= 0) {
        let why =
            "the slot has reached max_slot_wal_keep_size, so the next checkpoint can invalidate a keeper";
        return Some(why.to_owned());
    }
    None
}

/// Tells the plan what an undo from the keeper does not bring back, and what can end the keeper.
fn add_undo_limits(plan: &mut Plan, look: &Look, slot: &Slot) {
    plan.limit_undo(
        "it takes back only the slot; if a subscription or Debezium runs after the move, you must also set its own position back"
            .to_owned(),
    );
    for loss in SlotOptions::from_slot(slot, look.server.version).lost_by_undo(look) {
        plan.limit_undo(loss);
    }
    if look.server.has_patroni {
        plan.limit_undo(
            "Patroni drops slots that it does not know, and so the keeper, unless its ignore_slots covers the logical slots of this database"
                .to_owned(),
        );
    }
    if slot.failover == Some(true) {
        plan.limit_undo("standbys get no copy of the keeper, so a failover ends the undo".to_owned());
    }
    for Margin { left, limit, setting, loses } in look.margins(slot) {
        // The keeper inherits the slot's margin of WAL. But it is new, so it has the whole limit of idle time
        // left.
        let left = if loses == Loss::Position { Measure::exact(limit, left.unit) } else { left };
        plan.limit_undo(format!("{setting} ends the keeper, and with it the undo, after {left}"));
    }
}

/// Returns the keeper of a snapshot if it is still valid and at the saved position, and otherwise why it is
/// of no use.
fn usable_keeper<'a>(
    look: &'a Look,
    reader: &Reader,
    saved: &Saved,
    saved_lsn: Lsn,
) -> Result<&'a Slot, String> {
    let name = saved.keeper.as_ref().ok_or("no keeper has held the WAL since then")?;
    let Some(keeper) = look.slot(&reader.address.sibling(name)) else {
        return Err(format!("its keeper {name} is gone"));
    };
    if let Some(why) = keeper.why_invalid() {
        return Err(why);
    }
    if keeper.confirmed_flush_lsn != Some(saved_lsn) {
        return Err(format!("something has moved its keeper {name}"));
    }
    Ok(keeper)
}

/// Plans to create the slot as a copy of its keeper. `slot` is `None` if the slot does not exist.
fn plan_from_keeper(slot: Option<&Slot>, keeper: &Slot, mut step: Step) -> Plan {
    // An invalid slot must be replaced even if it is at the keeper's position.
    if step.effect == Effect::Nothing {
        step.effect = Effect::Changes;
    }

    let (undo, action) = match slot {
        Some(_) => (Undo::Exact, "drops the slot, and creates it again"),
        None => (Undo::Partial("the new slot stays".to_owned()), "creates the slot"),
    };
    let mut plan = Plan::new(vec![step], undo);
    plan.notes.push(format!("milepost {action} as a copy of {}", keeper.slot_name));

    let slot_plugin = slot.and_then(|slot| slot.plugin.as_ref());
    match (slot_plugin, &keeper.plugin) {
        (Some(present), Some(old)) if present != old => {
            plan.notes
                .push(format!("the slot keeps its plugin {present}, although it had {old} before the move"));
        }
        (None, Some(old)) => {
            plan.notes.push(format!("the slot gets the plugin {old}, which it had before the move"));
        }
        _ => {}
    }
    plan
}
