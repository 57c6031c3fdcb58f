//! Moves. A slot only advances; it goes back by being replaced with its keeper, a copy from before the move.

use milepost_positions::{
    Effect, Loss, Margin, Measure, Plan, Position, Problem, Reader, Room, Saved, Step, Target, Undo,
};

use super::Lsn;
use super::options::Options;
use super::own_positions::set_origin_statement;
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

pub(super) fn plan(look: &Look, reader: &Reader, target: &Target) -> Result<(Plan, Way), Problem> {
    let (mut plan, way) = plan_slot(look, reader, target)?;
    // A reader stores its own position before it confirms it, so not even an unchanged slot proves that the reader has not run.
    if let Target::Saved(saved) = target
        && let Ok(keeper) = keeper(look, reader, saved, destination(look, reader, target)?)
    {
        plan.notes.extend(advice(destination(look, reader, target)?));
        plan.keeper_stays =
            Some(format!("release it when the reader has got the changes; until then {}", cost(keeper)));
    }
    Ok((plan, way))
}

/// What else must go back with the slot.
pub(crate) fn advice(to: Lsn) -> [String; 3] {
    [
        "a subscription and Debezium also store a position of their own; if the reader has run since the move, it skips the same changes again".to_owned(),
        format!("in that case, set its position to {to} before you start it; it then gets all changes from there again, also those that it has"),
        format!(
            "for Debezium, that is the connector's offset; for a subscription, run in its database on the subscriber: {}",
            set_origin_statement("NAME", to)
        ),
    ]
}

fn cost(keeper: &Slot) -> String {
    let start = keeper.restart_lsn.map_or_else(String::new, |start| format!(" from {start} on"));
    format!("it takes a slot, and holds all WAL{start} and old rows of the catalogs")
}

fn plan_slot(look: &Look, reader: &Reader, target: &Target) -> Result<(Plan, Way), Problem> {
    let (to, slot) = (destination(look, reader, target)?, look.slot(&reader.address));
    let from = reader.lane(LANE).map_or(&Position::Never, |lane| &lane.position);
    let step = Step::new(LANE, from, Position::At(to.place()), Lsn::of(from).map(|from| from.distance(to)));
    if slot.is_some_and(|slot| slot.is_synced(&look.facts())) {
        return Err(Problem::other("this standby only has a copy of the slot; move it on the primary"));
    }
    let obstacle = match (slot, slot.and_then(Slot::invalidity), step.effect) {
        (None, ..) => "the slot does not exist, and a new one would start at the end".to_owned(),
        (_, Some(why), _) => why,
        (_, _, Effect::Nothing) => return Ok((Plan::new(vec![step], Undo::Exact), Way::Stay)),
        (_, _, Effect::Replays(_)) => {
            format!("the slot is at {from}, and PostgreSQL cannot move it back to {to}")
        }
        (Some(slot), _, Effect::Skips(_) | Effect::Changes) => {
            return Ok((forward(look, slot, step)?, Way::Advance(to)));
        }
    };
    let keeper = match target {
        Target::Saved(saved) => keeper(look, reader, saved, to),
        _ => Err("only the undo of a move can bring it back".to_owned()),
    };
    let keeper = keeper.map_err(|why| Problem::other(format!("{obstacle}; {why}")))?;
    let mut plan = from_keeper(slot, keeper, step);
    plan.notes.extend(Options::wanted(look, reader, target).notes(look, &reader.address));
    Ok((plan, Way::FromKeeper(keeper.slot_name.clone())))
}

/// Returns the end of the WAL as the reader's listing has it.
fn listed_end(reader: &Reader) -> Option<Lsn> {
    Lsn::parse(&reader.lane(LANE)?.end.get()?.text)
}

fn destination(look: &Look, reader: &Reader, target: &Target) -> Result<Lsn, Problem> {
    let invalid = |why: &str| Problem::invalid(format!("{why}; use latest, or an LSN such as 0/1BDE280"));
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
        Target::Saved(saved) => saved.lane(LANE).and_then(|lane| Lsn::of(&lane.position)).ok_or_else(|| {
            Problem::other(
                "the slot did not exist then; milepost does not drop it, but pg_drop_replication_slot does",
            )
        }),
    }
}

fn forward(look: &Look, slot: &Slot, step: Step) -> Result<Plan, Problem> {
    let (version, settings) = (look.server.version, &look.server.settings);
    if version < ADVANCES_FROM_VERSION {
        return Err(Problem::other("PostgreSQL 10 cannot move a slot; that needs 11 or later"));
    }
    let deletes = if let Effect::Skips(amount) = step.effect { amount } else { None };
    let mut plan = Plan::new(vec![Step { deletes, ..step }], Undo::Exact);
    plan.notes.push("a crash before the server's next checkpoint can take the slot back".to_owned());
    let (free, margins) =
        (settings.max_replication_slots.saturating_sub(look.slots.len()), look.margins(slot));
    if version < COPIES_FROM_VERSION {
        plan.undo = Undo::Impossible("PostgreSQL 11 cannot copy a slot".to_owned());
    } else if free == 0 {
        let count = settings.max_replication_slots;
        plan.undo = Undo::Impossible(format!("max_replication_slots ({count}) leaves no slot for a keeper"));
    } else if slot.safe_wal_size.is_some_and(|left| left <= 0) {
        let why =
            "the slot has reached max_slot_wal_keep_size, so the next checkpoint can invalidate a keeper";
        plan.undo = Undo::Impossible(why.to_owned());
    } else {
        plan.keeper = Some(cost(slot));
        let scope = format!("{}:{}", look.host.0, look.host.1);
        plan.room = Some(Room { scope, setting: "max_replication_slots", free: free as u64 });
        plan.limit_undo(
            "it takes back only the slot; if a subscription or Debezium runs after the move, you must also set its own position back"
                .to_owned(),
        );
        let options = Options::of(slot, version);
        options.lost(look).into_iter().for_each(|lost| plan.limit_undo(lost));
        if look.server.has_patroni {
            plan.limit_undo(
                "Patroni drops slots that it does not know, and so the keeper, unless its ignore_slots covers the logical slots of this database"
                    .to_owned(),
            );
        }
        if slot.failover == Some(true) {
            plan.limit_undo("standbys get no copy of the keeper, so a failover ends the undo".to_owned());
        }
        for Margin { left, limit, setting, loses } in margins {
            // The keeper is new, so its idle time starts at 0.
            let left = if loses == Loss::Position { Measure::exact(limit, left.unit) } else { left };
            plan.limit_undo(format!("{setting} ends the keeper, and with it the undo, after {left}"));
        }
    }
    Ok(plan)
}

/// The keeper of a snapshot, or why it is of no use.
fn keeper<'a>(look: &'a Look, reader: &Reader, saved: &Saved, at: Lsn) -> Result<&'a Slot, String> {
    let name = saved.keeper.as_ref().ok_or("no keeper has held the WAL since then")?;
    let keeper =
        look.slot(&reader.address.sibling(name)).ok_or_else(|| format!("its keeper {name} is gone"))?;
    match keeper.invalidity() {
        Some(why) => Err(why),
        None if keeper.confirmed_flush_lsn != Some(at) => {
            Err(format!("something has moved its keeper {name}"))
        }
        None => Ok(keeper),
    }
}

fn from_keeper(slot: Option<&Slot>, keeper: &Slot, mut step: Step) -> Plan {
    if step.effect == Effect::Nothing {
        step.effect = Effect::Changes;
    }
    let (undo, verb) = match slot {
        Some(_) => (Undo::Exact, "drops the slot, and creates it again"),
        None => (Undo::Partial("the new slot stays".to_owned()), "creates the slot"),
    };
    let mut plan = Plan::new(vec![step], undo);
    plan.notes.push(format!("milepost {verb} as a copy of {}", keeper.slot_name));
    match (slot.and_then(|slot| slot.plugin.as_ref()), &keeper.plugin) {
        (Some(now), Some(then)) if now != then => {
            plan.notes
                .push(format!("the slot keeps its plugin {now}, although it had {then} before the move"));
        }
        (None, Some(then)) => {
            plan.notes.push(format!("the slot gets the plugin {then}, which it had before the move"));
        }
        _ => {}
    }
    plan
}
