//! What Debezium's settings and offsets mean. For PostgreSQL it has two positions: its offset, and the slot.

use milepost_positions::{
    Address, Effect, Effort, Measure, Plan, Position, PositionStatus, Problem, Reader, Step, Undo, Unit,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::connectors::json;
use crate::Context;
use crate::postgres::{self, Lsn};

/// The option of an address with `[USER@]HOST[:PORT]` of the connector's database.
pub(super) const DATABASE_OPTION: &str = "postgres";
/// The last event that was sent, the last one that was finished, and the last commit.
const LSN_FIELDS: [&str; 3] = ["lsn", "lsn_proc", "lsn_commit"];

/// The only settings of a connector that are read.
#[derive(Debug, Deserialize)]
pub(super) struct Config {
    #[serde(rename = "connector.class")]
    pub(super) class: Option<String>,
    #[serde(rename = "topic.prefix")]
    topic_prefix: Option<String>,
    /// The name of the prefix before Debezium 2.
    #[serde(rename = "database.server.name")]
    server_name: Option<String>,
    #[serde(rename = "database.hostname")]
    host: Option<String>,
    #[serde(rename = "database.port")]
    port: Option<String>,
    #[serde(rename = "database.dbname")]
    database: Option<String>,
    #[serde(rename = "slot.name")]
    slot: Option<String>,
    #[serde(rename = "lsn.flush.mode")]
    flush_mode: Option<String>,
    #[serde(rename = "plugin.name")]
    plugin: Option<String>,
    #[serde(rename = "publication.name")]
    publication: Option<String>,
    #[serde(rename = "table.include.list")]
    included_tables: Option<String>,
    #[serde(rename = "schema.include.list")]
    included_schemas: Option<String>,
    #[serde(rename = "schema.exclude.list")]
    excluded_schemas: Option<String>,
    #[serde(rename = "snapshot.mode")]
    snapshot_mode: Option<String>,
}

/// A value is `None` if a config provider fills it in, because Connect shows only the placeholder.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Debezium {
    pub(super) topic_prefix: Option<String>,
    pub(super) postgres: Option<Source>,
}

/// The slot of a connector.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) host: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) database: Option<String>,
    pub(super) slot: Option<String>,
    /// Whether the JDBC driver also advances the slot, over WAL without changes for the connector.
    pub(super) driver_confirms: bool,
    /// Only the plugin `pgoutput` has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) publication: Option<String>,
    /// Regular expressions, with commas between them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) included_tables: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) included_schemas: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) excluded_schemas: Option<String>,
    /// Whether the connector only takes a snapshot, and so uses neither a slot nor a publication.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) never_streams: bool,
}

impl Debezium {
    pub(super) fn of(config: &Config) -> Option<Self> {
        let class = config.class.as_deref()?;
        // Connect also accepts a class without its package, and without the last word.
        let is_postgres = ["Postgres", "PostgresConnector"]
            .contains(&class.trim_start_matches("io.debezium.connector.postgresql."));
        // The characters of a URL with a login could bring a password along.
        let plain = |value: Option<&str>| {
            value.filter(|value| !value.contains(['{', '@', '?'])).map(|value| value.trim().to_owned())
        };
        // If a config provider hides any of the lists, it is unknown which tables the connector includes.
        let lists = [&config.included_tables, &config.included_schemas, &config.excluded_schemas];
        let has_hidden_list = lists.into_iter().flatten().any(|list| list.contains("${"));
        let known_list = |list: &Option<String>| {
            if has_hidden_list { None } else { list.clone().filter(|list| !list.trim().is_empty()) }
        };
        let postgres = is_postgres.then(|| Source {
            host: plain(config.host.as_deref()),
            port: config.port.as_deref().unwrap_or("5432").trim().parse().ok(),
            database: plain(config.database.as_deref()),
            slot: plain(config.slot.as_deref().or(Some("debezium"))),
            driver_confirms: config
                .flush_mode
                .as_deref()
                .is_some_and(|mode| mode.eq_ignore_ascii_case("connector_and_driver")),
            publication: match config.plugin.as_deref() {
                Some("pgoutput") => plain(config.publication.as_deref().or(Some("dbz_publication"))),
                _ => None,
            },
            included_tables: known_list(&config.included_tables),
            included_schemas: known_list(&config.included_schemas),
            excluded_schemas: known_list(&config.excluded_schemas),
            never_streams: config
                .snapshot_mode
                .as_deref()
                .is_some_and(|mode| mode.trim().eq_ignore_ascii_case("initial_only")),
        });
        let topic_prefix = plain(config.topic_prefix.as_deref().or(config.server_name.as_deref()));
        (is_postgres || class.starts_with("io.debezium.")).then_some(Self { topic_prefix, postgres })
    }

    /// The prefix in a partition, if the connector no longer has it.
    pub(super) fn other_prefix<'a>(&self, partition: &'a Value) -> Option<&'a str> {
        partition["server"]
            .as_str()
            .filter(|server| self.topic_prefix.as_ref().is_some_and(|prefix| prefix != server))
    }

    /// Why the connector would ignore this offset, or fail.
    pub(super) fn check(&self, partition: &Value, offset: &Map<String, Value>) -> Result<(), String> {
        let is_named = partition["server"].is_string() && self.other_prefix(partition).is_none();
        if let Some(prefix) = self.topic_prefix.as_ref().filter(|_| self.postgres.is_some() && !is_named) {
            return Err(format!(
                "Debezium reads only the partition {}",
                serde_json::json!({"server": prefix})
            ));
        }
        let is_wrong = |field: &&str| offset.get(*field).map_or(*field == "lsn", |lsn| !lsn.is_u64());
        match LSN_FIELDS.into_iter().find(is_wrong).filter(|_| self.postgres.is_some()) {
            Some(field) => Err(format!(
                "{field} is not an LSN; write it as a decimal number, such as 29221504 for 0/1BDE280"
            )),
            None => Ok(()),
        }
    }
}

/// The LSNs in an offset for PostgreSQL.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lsns {
    /// The connector asks the slot for the changes from here on.
    pub(super) resume: u64,
    /// The connector never confirms more than this.
    pub(super) highest: u64,
}

impl Lsns {
    /// `None` also during the first snapshot, which a restart repeats.
    pub(super) fn of(position: &Position) -> Option<Self> {
        let offset = json(&position.place()?.text)?;
        let is_snapshot = !matches!(&offset["snapshot"], Value::Null | Value::Bool(false))
            && offset["snapshot"] != "INCREMENTAL";
        let is_unfinished =
            is_snapshot && offset["snapshot_completed"] != true && offset["last_snapshot_record"] != true;
        let [lsn, finished, commit] = LSN_FIELDS.map(|field| offset[field].as_u64());
        let lsns = Self { resume: finished.or(lsn)?, highest: lsn.max(finished).max(commit)? };
        (!is_unfinished).then_some(lsns)
    }
}

/// The position of a slot, and the end of the WAL.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlotRange {
    pub(super) confirmed: u64,
    pub(super) end: Option<u64>,
}

/// The database that the user has named. The host in a connector's configuration never gets the user's login.
pub(super) fn database(address: &Address) -> Result<Option<Address>, Problem> {
    let parse = |server| match Address::parse(&format!("postgres://{server}")) {
        Ok(database) if database.path.is_empty() && database.options.is_empty() => Ok(database),
        _ => Err(Problem::invalid(format!("invalid option {DATABASE_OPTION}: expected USER@HOST:PORT"))),
    };
    address.option(DATABASE_OPTION).map(parse).transpose()
}

/// `None` if the user has named no database.
pub(super) fn look_at_slot(
    address: &Address,
    context: &Context,
    source: &Source,
) -> Result<Option<SlotRange>, Problem> {
    let Some(server) = database(address)? else { return Ok(None) };
    let (database, slot) = source.database.as_ref().zip(source.slot.as_ref()).ok_or_else(|| {
        Problem::other(format!(
            "a config provider hides the connector's slot; leave the option {DATABASE_OPTION} out"
        ))
    })?;
    let slot = server.with_path([database, slot]);
    // The settings of the profile are Connect's.
    let context = Context { settings: std::collections::BTreeMap::new(), ..context.clone() };
    let listing =
        (postgres::SYSTEM.open)(&slot, &context).and_then(|mut adapter| adapter.read(Effort::Routine));
    let listing = listing.map_err(|problem| problem.about(&slot))?;
    range(&slot, listing.readers.first()).map(Some)
}

/// Fails if the slot can serve no offset.
pub(super) fn range(slot: &Address, reader: Option<&Reader>) -> Result<SlotRange, Problem> {
    let reader = reader.ok_or_else(|| Problem::not_found(format!("its slot {slot} does not exist")))?;
    let lane = reader.lanes.first();
    if let Some(PositionStatus::Invalid(why)) = lane.map(|lane| &lane.standing) {
        return Err(Problem::other(why));
    }
    let range = lane.and_then(|lane| {
        let end = lane.end.get().and_then(|end| Lsn::parse(&end.text)).map(|end| end.0);
        Some(SlotRange { confirmed: Lsn::of(&lane.position)?.0, end })
    });
    range.ok_or_else(|| Problem::other(format!("{slot} has no position yet")))
}

/// Gives the steps their directions, and refuses those that the slot cannot serve.
pub(super) fn limit(plan: &mut Plan, slot: Option<&SlotRange>, is_saved: bool) -> Result<(), Problem> {
    let mut notes = Vec::new();
    for step in plan.steps.iter_mut().filter(|step| step.effect != Effect::Nothing) {
        notes.extend(limit_step(step, slot, is_saved).map_err(Problem::other)?);
    }
    plan.notes.extend(notes);
    if plan.changes().any(|step| !matches!(step.effect, Effect::Replays(_))) {
        plan.undo =
            Undo::Partial("once the connector runs, it advances its slot, and cannot go back".to_owned());
    }
    Ok(())
}

fn limit_step(step: &mut Step, slot: Option<&SlotRange>, is_saved: bool) -> Result<Option<String>, String> {
    let Some(to) = Lsns::of(&step.to) else { return Ok(None) };
    let from = Lsns::of(&step.from);
    if let Some(end) = slot.and_then(|slot| slot.end).filter(|end| to.highest > *end) {
        return Err(format!(
            "the LSN {} is beyond the end of the WAL ({end}), so later changes would be skipped",
            to.highest
        ));
    }
    // The slot sends only the transactions that commit after its position.
    let measure =
        if slot.is_some_and(|slot| to.resume < slot.confirmed) { Measure::at_most } else { Measure::exact };
    let distance = from.map(|from| measure(from.resume.abs_diff(to.resume), Unit::Bytes));
    let is_back = from.is_some_and(|from| to.highest < from.highest || to.resume < from.resume);
    let check =
        format!("add ?{DATABASE_OPTION}=USER@HOST:PORT to the address, so that milepost checks the slot");
    match slot {
        Some(slot) if is_back && to.highest < slot.confirmed => Err(format!(
            "Debezium cannot go back to the LSN {}: its slot is at {} and never sends earlier changes again; \
             take a new snapshot of the tables instead",
            to.highest, slot.confirmed
        )),
        None if is_back && !is_saved => Err(format!("Debezium cannot go back behind its slot; {check}")),
        // The undo of a move is safe until the connector has run.
        None if is_back => Ok(Some(format!(
            "if the connector has run since, its slot has moved on: no change comes again, and the task may fail; {check}"
        ))),
        _ if from.is_some_and(|from| from.resume == to.resume) => {
            Ok(Some("Debezium goes on at lsn_proc, which stays the same".to_owned()))
        }
        _ => {
            step.effect = distance.map_or(Effect::Changes, |_| {
                if is_back { Effect::Replays(distance) } else { Effect::Skips(distance) }
            });
            Ok(slot.is_none().then(|| format!("the end of the WAL is unknown; {check}")))
        }
    }
}
