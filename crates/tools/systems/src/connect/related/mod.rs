//! What the plan for a Debezium connector learns about its slot from the related addresses, and the other way
//! round.
//!
//! Only servers that the user has named are read. A slot refuses a move only if its server is certainly the
//! connector's.

mod offset_undo;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use milepost_positions::{Address, Effect, Effort, Listing, Plan, Problem, Reader};

pub(crate) use offset_undo::OffsetUndo;

use super::SYSTEM;
use super::connectors::Facts;
use super::debezium::{self, Lsns, Source};
use super::servers::{if_same_server, is_same_server};
use crate::{Context, System, postgres};

/// Returns the addresses of one system that the profile or the command line has.
fn related_addresses<'a>(context: &'a Context, system: &'a System) -> impl Iterator<Item = &'a Address> {
    context.related.iter().filter(|address| system.schemes.contains(&address.scheme.as_str()))
}

/// Whether the profile or the command line has a Connect cluster.
pub(crate) fn has_connect(context: &Context) -> bool {
    related_addresses(context, &SYSTEM).next().is_some()
}

fn read(context: &Context, address: &Address) -> Result<Listing, Problem> {
    let listing = (context.open)(address).and_then(|mut adapter| adapter.read(Effort::Routine));
    listing.map_err(|problem| problem.about(address))
}

/// Applies [`debezium::limit`] with the slot on a related server. If no such server shows the slot, the plan
/// or its refusal says why.
pub(super) fn limit(
    plan: &mut Plan,
    context: &Context,
    connector: &Address,
    source: &Source,
    is_saved: bool,
) -> Result<(), Problem> {
    // Deleting the offset is the remedy for a lost slot, so it must not need one.
    let writes_lsn = plan.changes().any(|step| Lsns::from_position(&step.to).is_some());
    if !writes_lsn || related_addresses(context, &postgres::SYSTEM).next().is_none() {
        return debezium::limit(plan, None, is_saved);
    }

    match find_slot(context, connector, source) {
        Ok((slot, listing)) => {
            let range = debezium::slot_range(&slot, listing.reader(&slot))?;
            debezium::limit(plan, Some(&range), is_saved)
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

/// Returns the address of the connector's slot and the listing that must have it, or why no related server is
/// known to be the connector's.
fn find_slot(context: &Context, connector: &Address, source: &Source) -> Result<(Address, Listing), String> {
    let Source { host: Some(host), port: Some(port), database: Some(database), slot: Some(slot), .. } =
        source
    else {
        return Err("a config provider hides its server, database or name".to_owned());
    };

    // An address with a database is read with the connector's database instead. An address without one stays
    // as it is: it shows the slots of all databases, and its login may not be allowed into the connector's.
    let mut addresses = BTreeSet::new();
    for address in related_addresses(context, &postgres::SYSTEM) {
        let path = if address.part(0).is_some() { Some(database) } else { None };
        addresses.insert(address.with_path(path));
    }

    let mut reasons = Vec::new();
    for address in addresses {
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

/// The connectors of the related Connect clusters. A plan reads them once, so that all its checks agree.
#[derive(Default)]
pub(crate) struct Connectors {
    readers: Vec<Reader>,
    /// Why clusters or connectors are missing.
    unseen: Vec<Problem>,
}

impl Connectors {
    pub(crate) fn read(context: &Context) -> Self {
        let mut connectors = Self::default();
        let mut read_addresses: Vec<&Address> = Vec::new();
        for address in related_addresses(context, &SYSTEM) {
            // The command may name both a cluster and one of its connectors.
            if read_addresses.iter().any(|wider| address.is_within(wider)) {
                continue;
            }
            read_addresses.push(address);

            match read(context, address) {
                Ok(listing) => {
                    connectors.readers.extend(listing.readers);
                    connectors
                        .unseen
                        .extend(listing.missing.into_iter().map(|problem| problem.about(address)));
                }
                Err(problem) => connectors.unseen.push(problem),
            }
        }
        connectors
    }

    /// Returns a note for each cluster or connector that could not be read.
    pub(crate) fn notes_on_unseen(&self) -> BTreeSet<String> {
        let note =
            |problem| format!("milepost could not check whether a connector uses this slot: {problem}");
        self.unseen.iter().map(note).collect()
    }

    /// Returns a note for each connector that uses the slot which a plan moves. `slots` is a listing of the
    /// slot's server.
    pub(crate) fn notes_on_users(
        &self,
        plan: &Plan,
        context: &Context,
        slot: &Address,
        slots: &Listing,
    ) -> BTreeSet<String> {
        let skips = plan.changes().any(|step| matches!(step.effect, Effect::Skips(_)));
        let effect = if skips {
            "the skipped changes never reach Kafka, and its task may refuse to start because the slot no longer has its offset"
        } else {
            "its offset does not move with the slot"
        };
        let usages =
            self.readers.iter().filter_map(|connector| describe_usage(context, connector, slot, slots));
        usages.map(|usage| format!("{usage}; {effect}")).collect()
    }

    /// Whether a connector certainly reads this slot. `slots` is a listing of the slot's server.
    pub(crate) fn has_certain_user(&self, context: &Context, slot: &Address, slots: &Listing) -> bool {
        self.readers.iter().any(|connector| {
            let Some(facts) = connector.native.get::<Facts>() else { return false };
            facts.postgres_source().is_some_and(|source| reads_slot(context, connector, source, slot, slots))
        })
    }
}

/// Whether a connector names this slot, and certainly on the slot's server.
fn reads_slot(
    context: &Context,
    connector: &Reader,
    source: &Source,
    slot: &Address,
    slots: &Listing,
) -> bool {
    let names_slot = source.database.as_deref() == slot.part(0) && source.slot.as_deref() == slot.part(1);
    names_slot && is_on_server(context, connector, source, slot, slots)
}

/// Returns the sentence that a connector uses the slot, with any doubts about that. Returns `None` if it
/// names another slot, or none.
fn describe_usage(context: &Context, connector: &Reader, slot: &Address, slots: &Listing) -> Option<String> {
    let source = connector.native.get::<Facts>()?.debezium?.postgres?;

    // The path of a slot is its database and its name. A part that a config provider hides could have any
    // value.
    let connector_path = [source.database.as_ref(), source.slot.as_ref()];
    for (connector_part, slot_part) in connector_path.iter().zip(&slot.path) {
        if connector_part.is_some_and(|connector_part| connector_part != slot_part) {
            return None;
        }
    }

    let is_certain = is_on_server(context, connector, &source, slot, slots);
    let condition = if is_certain { String::new() } else { if_same_server(&source, slot) };
    let uses = if connector_path.contains(&None) {
        "may use this slot (a config provider hides its own)"
    } else {
        "uses this slot"
    };
    Some(format!("{condition}the connector {} {uses}", connector.address))
}

/// Whether a connector certainly reads from the server of this slot. `slots` is a listing of that server.
fn is_on_server(
    context: &Context,
    connector: &Reader,
    source: &Source,
    slot: &Address,
    slots: &Listing,
) -> bool {
    // These options of libpq can lead an address to another server than its host.
    let options = ["host", "hostaddr", "port", "service"];
    let is_slots_server = |other: &&Address| {
        other.server() == slot.server() && options.iter().all(|name| other.option(name) == slot.option(name))
    };

    // The profile may have an alias for this server that the slot's own address lacks. So each address of the
    // server is tried.
    let mut addresses = related_addresses(context, &postgres::SYSTEM).filter(is_slots_server).chain([slot]);
    addresses.any(|address| {
        let listing = Listing { address: address.clone(), ..slots.clone() };
        is_same_server(&connector.address, source, &listing)
    })
}
