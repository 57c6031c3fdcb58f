//! What the plan for a Debezium connector learns about its slot from the related addresses, and the other way round.
//!
//! Only servers that the user has named are read. A slot refuses a move only if its server is certainly the connector's.

mod offset_undo;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use milepost_positions::{Address, Effect, Effort, Listing, Plan, Problem, Reader};

pub(crate) use offset_undo::OffsetUndo;

use super::SYSTEM;
use super::connectors::Facts;
use super::debezium::{self, Lsns, Source};
use super::slots::{if_same_server, is_same_server};
use crate::{Context, System, postgres};

fn related<'a>(context: &'a Context, system: &'a System) -> impl Iterator<Item = &'a Address> {
    context.related.iter().filter(|address| system.schemes.contains(&address.scheme.as_str()))
}

/// Whether the profile or the command line has a Connect cluster.
pub(crate) fn has_connect(context: &Context) -> bool {
    related(context, &SYSTEM).next().is_some()
}

fn read(context: &Context, address: &Address) -> Result<Listing, Problem> {
    let listing = (context.open)(address).and_then(|mut adapter| adapter.read(Effort::Routine));
    listing.map_err(|problem| problem.about(address))
}

/// [`debezium::limit`] with the slot on a related server. If none shows the slot, the plan or its refusal says why.
pub(super) fn limit(
    plan: &mut Plan,
    context: &Context,
    connector: &Address,
    source: &Source,
    is_saved: bool,
) -> Result<(), Problem> {
    // Deleting the offset is the remedy for a lost slot, so it must not need one.
    let writes_lsn = plan.changes().any(|step| Lsns::of(&step.to).is_some());
    if !writes_lsn || related(context, &postgres::SYSTEM).next().is_none() {
        return debezium::limit(plan, None, is_saved);
    }
    match find_slot(context, connector, source) {
        Ok((slot, listing)) => {
            debezium::limit(plan, Some(&debezium::range(&slot, listing.reader(&slot))?), is_saved)
        }
        Err(why) => {
            let note = format!("milepost could not check the connector's slot: {why}");
            debezium::limit(plan, None, is_saved)
                .map_err(|problem| Problem { message: format!("{problem}; {note}"), ..problem })?;
            plan.notes.push(note);
            Ok(())
        }
    }
}

/// The address of the connector's slot and the listing that must have it, or why they are unknown.
fn find_slot(context: &Context, connector: &Address, source: &Source) -> Result<(Address, Listing), String> {
    let Source { host: Some(host), port: Some(port), database: Some(database), slot: Some(slot), .. } =
        source
    else {
        return Err("a config provider hides its server, database or name".to_owned());
    };
    // An address without a database shows the slots of all, and its login may not enter the connector's.
    let with_slot = |address: &Address| address.with_path(address.part(0).map(|_| database));
    let mut reasons = Vec::new();
    for address in related(context, &postgres::SYSTEM).map(with_slot).collect::<BTreeSet<_>>() {
        match read(context, &address) {
            Ok(listing) if is_same_server(connector, source, &listing) => {
                return Ok((address.with_path([database, slot]), listing));
            }
            Ok(_) => reasons.push(format!(
                "{} is not known to be {host}:{port} (if it is, say so with ?{}={host}:{port})",
                address.server(),
                postgres::ALIAS
            )),
            Err(problem) => reasons.push(problem.message),
        }
    }
    Err(reasons.join("; "))
}

/// Names the connectors that use a slot in its plan. `slots` is a listing of the slot's server.
pub(crate) fn with_connectors(mut plan: Plan, context: &Context, slot: &Address, slots: &Listing) -> Plan {
    if plan.is_noop() {
        return plan;
    }
    let skips = plan.changes().any(|step| matches!(step.effect, Effect::Skips(_)));
    let effect = if skips {
        "the skipped changes never reach Kafka, and its task may refuse to start because the slot no longer has its offset"
    } else {
        "its offset does not move with the slot"
    };
    let unchecked =
        |problem: Problem| format!("milepost could not check whether a connector uses this slot: {problem}");
    let (mut notes, mut seen) = (BTreeSet::new(), Vec::<&Address>::new());
    for address in related(context, &SYSTEM) {
        if seen.iter().any(|wider| address.is_within(wider)) {
            continue;
        }
        seen.push(address);
        match read(context, address) {
            Ok(Listing { readers, missing, .. }) => {
                let users = readers.iter().filter_map(|connector| usage(context, connector, slot, slots));
                notes.extend(users.map(|user| format!("{user}; {effect}")));
                notes.extend(missing.into_iter().map(|problem| unchecked(problem.about(address))));
            }
            Err(problem) => notes.extend([unchecked(problem)]),
        }
    }
    plan.notes.extend(notes);
    plan
}

/// The sentence that a connector uses the slot, with its conditions. `None` if it does not.
fn usage(context: &Context, connector: &Reader, slot: &Address, slots: &Listing) -> Option<String> {
    let source = connector.native.get::<Facts>()?.debezium?.postgres?;
    let names = [source.database.as_ref(), source.slot.as_ref()];
    if names.iter().zip(&slot.path).any(|(named, own)| named.is_some_and(|named| named != own)) {
        return None;
    }
    let is_certain = is_on_server(context, connector, &source, slot, slots);
    let doubt = if is_certain { String::new() } else { if_same_server(&source, slot) };
    let uses = if names.contains(&None) {
        "may use this slot (a config provider hides its own)"
    } else {
        "uses this slot"
    };
    Some(format!("{doubt}the connector {} {uses}", connector.address))
}

/// Whether a connector certainly reads from the server of this slot. `slots` is a listing of that server.
fn is_on_server(
    context: &Context,
    connector: &Reader,
    source: &Source,
    slot: &Address,
    slots: &Listing,
) -> bool {
    // The profile may have an alias for this server that the command line lacks.
    let is_this_server = |other: &&Address| {
        let options = ["host", "hostaddr", "port", "service"];
        other.server() == slot.server() && options.iter().all(|name| other.option(name) == slot.option(name))
    };
    related(context, &postgres::SYSTEM).filter(is_this_server).chain([slot]).any(|address| {
        is_same_server(&connector.address, source, &Listing { address: address.clone(), ..slots.clone() })
    })
}
