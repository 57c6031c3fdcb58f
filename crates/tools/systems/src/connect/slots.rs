//! The rules that compare Debezium's offsets with the slots of PostgreSQL in the same command.
//!
//! A worker may know a database by another name than the user does, and two servers may have slots and databases of the same names.
//! So only equal hosts give a critical finding.

use std::net::IpAddr;

use milepost_model::Timestamp;
use milepost_positions::rules::{
    Alarm, Hit, Rule, RuleInfo, Severity, Survey, each_lane, each_reader, shared,
};
use milepost_positions::{Activity, Address, Lane, Listing, Reader};
use regex::RegexSet;

use super::SYSTEM;
use super::connectors::{Facts, json};
use super::debezium::{Lsns, Source};
use crate::postgres::own_positions::OwnPosition;
use crate::postgres::{self, Lsn, ServerFacts, Slot};

pub(super) const SLOT_AHEAD_OF_READER: Rule = Rule {
    info: RuleInfo {
        id: "slot-ahead-of-reader",
        severity: Severity::Critical,
        exceptions: &[(
            Severity::Warning,
            "if the loss is [uncertain](../systems/connect.md#debezium-and-its-slot)",
        )],
        needs: None,
        finds: "with a `postgres://` address in the same command: the slot has passed Debezium's offset, so the changes in between are lost",
        why: "PostgreSQL starts at the slot's position, whatever Debezium asks for; the changes in between never reach Kafka, even while the task says RUNNING",
        fix: "if milepost moved the slot, undo that; otherwise take a new snapshot of the connector's tables",
    },
    is_loss: true,
    check: |listing, survey| each_lane(listing, |reader, lane| ahead(reader, lane, survey)),
};

pub(super) const SLOT_MISSING: Rule = Rule {
    info: RuleInfo {
        id: "slot-missing",
        severity: Severity::Critical,
        exceptions: &[(Severity::Notice, "if it is uncertain that this is the connector's server")],
        needs: None,
        finds: "with a `postgres://` address in the same command: a Debezium connector has an offset, but no slot",
        why: "a new slot starts at the end of the WAL, so the changes since the connector's offset never reach Kafka",
        fix: "delete the connector's offset, and take a new snapshot of its tables",
    },
    is_loss: true,
    check: |listing, survey| each_lane(listing, |reader, lane| missing(reader, lane, survey)),
};

pub(super) const BEYOND_LOG_END: Rule = Rule {
    info: RuleInfo {
        exceptions: SLOT_MISSING.info.exceptions,
        finds: "with a `postgres://` address in the same command: Debezium's offset is beyond the end of the WAL, as after a move to a new server",
        why: "the connector drops every change until the WAL reaches its offset, while its task says RUNNING",
        fix: SLOT_MISSING.info.fix,
        ..shared::BEYOND_LOG_END.info
    },
    is_loss: true,
    check: |listing, survey| each_lane(listing, |reader, lane| beyond_end(reader, lane, survey)),
};

pub(super) const SLOT_SHARED: Rule = Rule {
    info: RuleInfo {
        id: "slot-shared",
        severity: Severity::Warning,
        exceptions: &[(Severity::Notice, "if one of them is stopped or paused")],
        needs: None,
        finds: "two Debezium connectors name the same slot on the same host and port",
        why: "only one of them can read at a time, and the other never gets the changes that this one confirms",
        fix: "give each connector a slot.name of its own",
    },
    is_loss: false,
    check: |listing, _| shared_slots(listing),
};

pub(super) const TABLE_UNPUBLISHED: Rule = Rule {
    info: RuleInfo {
        id: "table-unpublished",
        severity: Severity::Warning,
        exceptions: &[(Severity::Notice, "if it is uncertain that this is the connector's server")],
        needs: None,
        finds: "with the `postgres://` address of its database in the same command: Debezium's `table.include.list` has a table that its publication lacks",
        why: "PostgreSQL sends no change of that table, while the task says RUNNING and the slot has no lag",
        fix: "add the table with ALTER PUBLICATION, and take a snapshot of it for the changes until then. First check that it has a primary key or a replica identity: without one, it refuses updates and deletes once it is published",
    },
    is_loss: false,
    check: |listing, survey| each_reader(listing, |reader| unpublished(reader, survey)),
};

/// It examines a listing of slots.
pub(crate) const UNUSED_SLOT: Rule = Rule {
    info: RuleInfo {
        id: "unused-slot",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "with a whole Connect cluster in the same command: a slot is idle, and no Debezium connector names it",
        why: "deleting or changing a connector leaves its slot behind, which holds all WAL from then on",
        fix: "if no other program needs the slot, drop it with `pg_drop_replication_slot`",
    },
    is_loss: false,
    check: unused,
};

const RESNAPSHOT: &str = "take a new snapshot of the connector's tables";

/// A listing of slots that may have the connector's.
struct Candidate<'a> {
    listing: &'a Listing,
    /// The address that the slot would have.
    slot: Address,
    is_certain: bool,
}

/// The source and the LSNs of the lane that a Debezium connector for PostgreSQL reads.
pub(super) fn streaming(reader: &Reader, lane: &Lane) -> Option<(Source, Lsns)> {
    let debezium = reader.native.get::<Facts>()?.debezium?;
    // With a hidden prefix, any of several partitions may be a leftover.
    let is_read = debezium.other_prefix(&json(&lane.name)?).is_none()
        && (debezium.topic_prefix.is_some() || reader.lanes.len() == 1);
    debezium.postgres.filter(|source| !source.never_streams).zip(Lsns::of(&lane.position)).filter(|_| is_read)
}

/// The listings of the connector's server if there are any, and otherwise all that could show its slot.
fn candidates<'a>(connector: &Address, source: &Source, survey: &Survey<'a>) -> Vec<Candidate<'a>> {
    let Some(slot) = &source.slot else { return Vec::new() };
    if source.never_streams {
        return Vec::new();
    }
    let candidate = |listing: &'a Listing| {
        let database = source.database.as_deref().or_else(|| {
            let found = listing.readers.iter().find(|reader| reader.address.name() == slot);
            found?.address.part(0)
        })?;
        let slot = listing.address.with_path([database, slot]);
        Some(Candidate { listing, slot, is_certain: is_same_server(connector, source, listing) })
    };
    let mut all: Vec<Candidate<'a>> =
        survey.listings_in(postgres::SYSTEM.name).filter_map(candidate).collect();
    let has_certain = all.iter().any(|one| one.is_certain);
    all.retain(|one| one.is_certain == has_certain && one.slot.is_within(&one.listing.address));
    all
}

pub(super) fn is_same_server(connector: &Address, source: &Source, slots: &Listing) -> bool {
    let (Some(host), Some(port)) = (source.host.as_deref().map(normal), source.port) else { return false };
    let aliases = Address {
        hosts: slots.address.option(postgres::ALIAS).unwrap_or_default().to_owned(),
        ..connector.clone()
    };
    if names(&aliases).contains(&(host.clone(), port)) {
        return true;
    }
    // The worker's localhost is the machine that the user knows by the worker's name.
    let host = match &names(connector)[..] {
        [(worker, _)] if host == LOCALHOST => worker.clone(),
        _ if host == LOCALHOST => return false,
        _ => host,
    };
    slots
        .native
        .get::<ServerFacts>()
        .is_some_and(|server| (normal(&server.host), server.port) == (host, port))
}

const LOCALHOST: &str = "localhost";

fn normal(host: &str) -> String {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => LOCALHOST.to_owned(),
        Ok(address) => address.to_string(),
        Err(_) => host,
    }
}

/// The hosts of an address, with PostgreSQL's port where they have none.
fn names(address: &Address) -> Vec<(String, u16)> {
    let split = |host: &String| {
        host.rsplit_once(':').and_then(|(name, port)| Some((normal(name), port.parse().ok()?)))
    };
    address.hosts_with_ports(5432).iter().filter_map(split).collect()
}

/// The condition of a finding from an uncertain match.
fn doubt(source: &Source, candidate: &Candidate<'_>) -> String {
    if candidate.is_certain { String::new() } else { if_same_server(source, &candidate.listing.address) }
}

/// The beginning of a sentence that holds only if the connector reads from the server of this address.
pub(super) fn if_same_server(source: &Source, address: &Address) -> String {
    let server = address.server();
    match source.host.as_ref().zip(source.port) {
        Some((host, port)) => {
            format!(
                "if the connector's {host}:{port} is {server} (say so with ?{}={host}:{port}): ",
                postgres::ALIAS
            )
        }
        None => format!("if the connector reads from {server}: "),
    }
}

fn ahead(reader: &Reader, lane: &Lane, survey: &Survey<'_>) -> Option<Alarm> {
    let (source, lsns) = streaming(reader, lane)?;
    let (offset, is_stopped) = (
        Lsn(lsns.highest),
        reader.activity == Activity::Idle || reader.native.get::<Facts>()?.has_only_failed_tasks(),
    );
    let candidates = candidates(&reader.address, &source, survey);
    let slots =
        candidates.iter().filter_map(|one| Some((one, Lsn::of_reader(one.listing.reader(&one.slot)?)?)));
    // If one of several slots fits the offset, it is probably the connector's.
    let (candidate, confirmed) =
        slots.min_by_key(|(_, confirmed)| *confirmed).filter(|(_, confirmed)| *confirmed > offset)?;
    // A running connector may have confirmed between the looks at the two systems, but not between two rounds of looks.
    let earlier = survey.earlier(&candidate.slot).and_then(Lsn::of_reader);
    if !is_stopped && earlier.is_some_and(|earlier| earlier <= offset) {
        return None;
    }
    let harmless = match (source.driver_confirms, is_stopped) {
        (true, _) => {
            "; with lsn.flush.mode=connector_and_driver, that is harmless unless something else moved the slot"
        }
        (false, false) => "; the connector is not stopped, so its offset may only be late",
        (false, true) => "",
    };
    let severity =
        if candidate.is_certain && harmless.is_empty() { Severity::Critical } else { Severity::Warning };
    let message = format!(
        "{}the slot {} is at {confirmed}, {} ahead of the connector's offset ({offset}){harmless}",
        doubt(&source, candidate),
        candidate.slot.name(),
        confirmed.distance(offset),
    );
    Some(Alarm::by_hand(
        severity,
        message,
        format!("if milepost moved the slot, undo that; otherwise {RESNAPSHOT}"),
    ))
}

fn beyond_end(reader: &Reader, lane: &Lane, survey: &Survey<'_>) -> Option<Alarm> {
    let (source, lsns) = streaming(reader, lane)?;
    let (offset, candidates) = (Lsn(lsns.highest), candidates(&reader.address, &source, survey));
    let (candidate, end) = candidates
        .iter()
        .filter(|one| one.listing.reader(&one.slot).is_some())
        .filter_map(|one| Some((one, one.listing.native.get::<ServerFacts>()?.end_of_primary()?)))
        .max_by_key(|(_, end)| *end)
        .filter(|(_, end)| *end < offset)?;
    let message =
        format!("{}the connector's offset is {offset}, but the WAL ends at {end}", doubt(&source, candidate));
    let severity = if candidate.is_certain { Severity::Critical } else { Severity::Notice };
    Some(Alarm::by_hand(severity, message, BEYOND_LOG_END.info.fix))
}

pub(crate) fn is_overtaken(slots: &Listing, connectors: &Listing) -> bool {
    !(BEYOND_LOG_END.check)(connectors, &Survey::new(Timestamp(0), std::slice::from_ref(slots))).is_empty()
}

fn shared_slots(listing: &Listing) -> Vec<Hit> {
    let usage = |reader: &Reader| {
        let facts: Facts = reader.native.get()?;
        let source = facts.debezium?.postgres.filter(|source| !source.never_streams)?;
        Some(((normal(&source.host?), source.port?, source.slot?), facts.state.as_deref() == Some("RUNNING")))
    };
    let all = Vec::from_iter(listing.readers.iter().filter_map(|one| Some((&one.address, usage(one)?))));
    each_reader(listing, |reader| {
        let (slot, runs) = usage(reader)?;
        let others = all.iter().filter(|(other, (its, _))| *its == slot && **other != reader.address);
        let (other, (_, other_runs)) = others.max_by_key(|(_, (_, runs))| *runs)?;
        // A connector that replaces a stopped one takes its slot over.
        let severity = if runs && *other_runs { Severity::Warning } else { Severity::Notice };
        let message = format!("the connector {} also uses the slot {}", other.name(), slot.2);
        Some(Alarm::by_hand(severity, message, SLOT_SHARED.info.fix))
    })
}

fn missing(reader: &Reader, lane: &Lane, survey: &Survey<'_>) -> Option<Alarm> {
    let (source, lsns) = streaming(reader, lane)?;
    let candidates = candidates(&reader.address, &source, survey);
    if candidates.iter().any(|one| one.listing.reader(&one.slot).is_some() || !one.listing.missing.is_empty())
    {
        return None;
    }
    // Another server's name is worth a word only if that server has the database.
    let has_database = |one: &&Candidate<'_>| {
        let mut addresses =
            one.listing.readers.iter().map(|slot| &slot.address).chain([&one.listing.address]);
        addresses.any(|address| address.part(0) == one.slot.part(0))
    };
    let candidate = candidates.iter().find(|one| one.is_certain || has_database(one))?;
    let message = format!(
        "{}the connector's offset is {}, but the database {} has no slot {}",
        doubt(&source, candidate),
        Lsn(lsns.highest),
        candidate.slot.part(0)?,
        candidate.slot.name()
    );
    let severity = if candidate.is_certain { Severity::Critical } else { Severity::Notice };
    Some(Alarm::by_hand(severity, message, format!("delete the connector's offset, and {RESNAPSHOT}")))
}

fn unpublished(connector: &Reader, survey: &Survey<'_>) -> Option<Alarm> {
    let source = connector.native.get::<Facts>()?.debezium?.postgres?;
    let name = source.publication.as_ref()?;
    let included = table_patterns(source.included_tables.as_ref()?)?;
    let included_schemas = table_patterns(source.included_schemas.as_deref().unwrap_or(".*"))?;
    // An empty expression matches no name.
    let excluded_schemas = table_patterns(source.excluded_schemas.as_deref().unwrap_or(""))?;
    let is_included = |table: &str| {
        let Some((schema, _)) = table.split_once('.') else { return false };
        included.is_match(table) && included_schemas.is_match(schema) && !excluded_schemas.is_match(schema)
    };

    // A connector creates its publication only at its first start.
    let candidates = candidates(&connector.address, &source, survey);
    let candidate =
        candidates.iter().find(|candidate| candidate.listing.reader(&candidate.slot).is_some())?;
    let facts = candidate.listing.native.get::<ServerFacts>()?;
    let publication = facts.publications().iter().find(|publication| {
        publication.name == *name && Some(publication.database.as_str()) == candidate.slot.part(0)
    })?;

    let mut tables = publication.unpublished.iter().filter(|table| is_included(table));
    let first = tables.next()?;
    let others = match tables.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let message = format!(
        "{}the connector includes {first}{others}, which its publication {name} lacks",
        doubt(&source, candidate)
    );
    let severity = if candidate.is_certain { Severity::Warning } else { Severity::Notice };
    Some(Alarm::by_hand(severity, message, TABLE_UNPUBLISHED.info.fix))
}

/// Debezium matches each expression with a whole name, in any case. `None` if one uses a feature that only Java has.
fn table_patterns(list: &str) -> Option<RegexSet> {
    RegexSet::new(list.split(',').map(|pattern| format!("(?i)^(?:{})$", pattern.trim()))).ok()
}

/// The offsets of the connectors that may read the slots of this listing.
pub(crate) fn own_positions(slots: &Listing, survey: &Survey<'_>) -> Vec<OwnPosition> {
    let mut all = Vec::new();
    for connector in survey.listings_in(SYSTEM.name).flat_map(|listing| &listing.readers) {
        let Some((source, lsns)) = connector.lanes.iter().find_map(|lane| streaming(connector, lane)) else {
            continue;
        };
        let candidates = candidates(&connector.address, &source, survey);
        let Some(candidate) =
            candidates.into_iter().find(|candidate| candidate.listing.address == slots.address)
        else {
            continue;
        };
        let fix = "stop the connector, and run the `group snapshot restore` that the move has printed, with a profile that has both systems";
        all.push(OwnPosition {
            slot: candidate.slot,
            reader: format!("the connector {}", connector.address.name()),
            lsn: Lsn(lsns.highest),
            fix: Box::new(|_| fix.to_owned()),
        });
    }
    all
}

/// Any connector that could mean a slot counts as its user, whatever its host.
fn unused(slots: &Listing, survey: &Survey<'_>) -> Vec<Hit> {
    let clusters = || survey.listings_in(SYSTEM.name);
    let is_whole =
        clusters().any(|one| one.address.path.is_empty()) && clusters().all(|one| one.missing.is_empty());
    let Some(server) = slots.native.get::<ServerFacts>().filter(|_| is_whole) else { return Vec::new() };
    let source = |connector: &Reader| connector.native.get::<Facts>()?.debezium?.postgres;
    let sources: Vec<Source> = clusters().flat_map(|one| &one.readers).filter_map(source).collect();
    each_reader(slots, |slot| {
        let may_be =
            |named: &Option<String>, index| named.is_none() || named.as_deref() == slot.address.part(index);
        let is_used = slot.activity != Activity::Idle
            || slot.native.get::<Slot>()?.is_synced(&server)
            || sources.iter().any(|source| may_be(&source.database, 0) && may_be(&source.slot, 1));
        let fix = "if no other program needs it, drop it with pg_drop_replication_slot";
        (!is_used).then(|| {
            Alarm::by_hand(Severity::Notice, "nothing reads it now, and no Debezium connector names it", fix)
        })
    })
}
