//! What Debezium's settings and offsets mean.
//!
//! For PostgreSQL, Debezium has two positions: its offset in Connect, and its slot. It asks the slot for the
//! changes after its offset, and later confirms them, which advances the slot. The slot never sends what lies
//! before its own position. So with the slot at 100, the offset at 120 and the end of the WAL at 150, an
//! offset from 100 to 150 is usable. A lower one brings nothing back, and a higher one would skip changes
//! that are not written yet.

use milepost_positions::{
    Address, Effect, Effort, Hazard, HazardKind, Measure, Plan, Position, PositionStatus, Problem, Reader,
    Step, Undo, Unit,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::offsets::parse_json;
use crate::Context;
use crate::postgres::{self, Lsn};

/// The option of an address with `[USER@]HOST[:PORT]` of the connector's database.
pub(super) const DATABASE_OPTION: &str = "postgres";
/// The fields of an offset with the LSNs of the last event that was sent, of the last one that was finished,
/// and of the last commit.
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

/// The settings of a Debezium connector. A value is `None` if a config provider fills it in, because Connect
/// shows only the placeholder.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Debezium {
    pub(super) topic_prefix: Option<String>,
    pub(super) postgres: Option<Source>,
}

/// The PostgreSQL server, slot and tables from which a connector reads.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) host: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) database: Option<String>,
    pub(super) slot: Option<String>,
    /// Whether the JDBC driver also advances the slot, over WAL without changes for the connector.
    pub(super) driver_confirms: bool,
    /// The name of the publication, which only the plugin `pgoutput` has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) publication: Option<String>,
    /// This list and the next two are regular expressions, with commas between them.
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

impl Source {
    fn from_config(config: &Config) -> Self {
        let flush_mode = config.flush_mode.as_deref().unwrap_or_default();
        let snapshot_mode = config.snapshot_mode.as_deref().unwrap_or_default().trim();

        let mut publication = None;
        if config.plugin.as_deref() == Some("pgoutput") {
            publication = plain_value(config.publication.as_deref().unwrap_or("dbz_publication"));
        }

        // If a config provider hides any of the lists, it is unknown which tables the connector includes.
        let lists = [&config.included_tables, &config.included_schemas, &config.excluded_schemas];
        let has_hidden_list = lists.into_iter().flatten().any(|list| list.contains("${"));
        let known_list = |list: &Option<String>| {
            if has_hidden_list { None } else { list.clone().filter(|list| !list.trim().is_empty()) }
        };

        Self {
            host: config.host.as_deref().and_then(plain_value),
            port: config.port.as_deref().unwrap_or("5432").trim().parse().ok(),
            database: config.database.as_deref().and_then(plain_value),
            slot: plain_value(config.slot.as_deref().unwrap_or("debezium")),
            driver_confirms: flush_mode.eq_ignore_ascii_case("connector_and_driver"),
            publication,
            included_tables: known_list(&config.included_tables),
            included_schemas: known_list(&config.included_schemas),
            excluded_schemas: known_list(&config.excluded_schemas),
            never_streams: snapshot_mode.eq_ignore_ascii_case("initial_only"),
        }
    }
}

/// Returns the value of a setting, unless it is the placeholder of a config provider, or could be a URL with
/// a password.
fn plain_value(value: &str) -> Option<String> {
    if value.contains(['{', '@', '?']) {
        return None;
    }
    Some(value.trim().to_owned())
}

impl Debezium {
    /// Returns `None` for a connector that is not Debezium.
    pub(super) fn from_config(config: &Config) -> Option<Self> {
        let class = config.class.as_deref()?;
        // Connect also accepts a class without its package, and without the last word.
        let short_class = class.trim_start_matches("io.debezium.connector.postgresql.");
        let is_postgres = short_class == "Postgres" || short_class == "PostgresConnector";
        if !is_postgres && !class.starts_with("io.debezium.") {
            return None;
        }

        let topic_prefix =
            config.topic_prefix.as_deref().or(config.server_name.as_deref()).and_then(plain_value);
        let postgres = if is_postgres { Some(Source::from_config(config)) } else { None };
        Some(Self { topic_prefix, postgres })
    }

    /// Returns the prefix that a partition names, if the connector is known to have another one.
    pub(super) fn other_prefix<'a>(&self, partition: &'a Value) -> Option<&'a str> {
        let partition_prefix = partition["server"].as_str()?;
        let own_prefix = self.topic_prefix.as_ref()?;
        if partition_prefix == own_prefix { None } else { Some(partition_prefix) }
    }

    /// Fails if the connector would ignore this offset, or could not read it. Only the offsets for PostgreSQL
    /// are checked.
    pub(super) fn check(&self, partition: &Value, offset: &Map<String, Value>) -> Result<(), String> {
        if self.postgres.is_none() {
            return Ok(());
        }
        if let Some(prefix) = &self.topic_prefix
            && partition["server"].as_str() != Some(prefix)
        {
            return Err(format!(
                "Debezium reads only the partition {}",
                serde_json::json!({"server": prefix})
            ));
        }

        for field in LSN_FIELDS {
            let is_valid = match offset.get(field) {
                Some(lsn) => lsn.is_u64(),
                // The other two fields are optional.
                None => field != "lsn",
            };
            if !is_valid {
                return Err(format!(
                    "{field} is not an LSN; write it as a decimal number, such as 29221504 for 0/1BDE280"
                ));
            }
        }
        Ok(())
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
    /// Returns `None` if the position has no LSN, and also during the first snapshot, which a restart repeats
    /// from its beginning.
    pub(super) fn from_position(position: &Position) -> Option<Self> {
        let offset = parse_json(&position.place()?.text)?;

        // An incremental snapshot runs beside the streaming, so its LSNs count.
        let snapshot = &offset["snapshot"];
        let is_snapshot = !matches!(snapshot, Value::Null | Value::Bool(false)) && snapshot != "INCREMENTAL";
        let has_completed = offset["snapshot_completed"] == true || offset["last_snapshot_record"] == true;
        if is_snapshot && !has_completed {
            return None;
        }

        let [sent, finished, commit] = LSN_FIELDS.map(|field| offset[field].as_u64());
        let resume = finished.or(sent)?;
        let highest = [sent, finished, commit].into_iter().flatten().max()?;
        Some(Self { resume, highest })
    }
}

/// The position of a slot, and the end of the WAL.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlotRange {
    pub(super) confirmed: u64,
    pub(super) end: Option<u64>,
}

/// Returns the server that the user has named with [`DATABASE_OPTION`].
///
/// The host in a connector's configuration is never used instead, because it must not get the user's login.
pub(super) fn named_database(address: &Address) -> Result<Option<Address>, Problem> {
    let Some(server) = address.option(DATABASE_OPTION) else { return Ok(None) };
    match Address::parse(&format!("postgres://{server}")) {
        Ok(database) if database.path.is_empty() && database.options.is_empty() => Ok(Some(database)),
        _ => Err(Problem::invalid(format!("invalid option {DATABASE_OPTION}: expected USER@HOST:PORT"))),
    }
}

/// Reads the connector's slot on the server that the user has named. Returns `None` if the user has named
/// none.
pub(super) fn look_at_slot(
    address: &Address,
    context: &Context,
    source: &Source,
) -> Result<Option<SlotRange>, Problem> {
    let Some(server) = named_database(address)? else { return Ok(None) };
    let Source { database: Some(database), slot: Some(slot), .. } = source else {
        return Err(Problem::other(format!(
            "a config provider hides the connector's slot; leave the option {DATABASE_OPTION} out"
        )));
    };
    let slot = server.with_path([database, slot]);

    // The profile's settings, such as the login, are for Connect, and must not go to the database.
    let context = Context { settings: std::collections::BTreeMap::new(), ..context.clone() };
    let listing =
        (postgres::SYSTEM.open)(&slot, &context).and_then(|mut adapter| adapter.read(Effort::Routine));
    let listing = listing.map_err(|problem| problem.about(&slot))?;
    slot_range(&slot, listing.readers.first()).map(Some)
}

/// Returns the range of a slot. It fails if the slot can serve no offset, because it is missing, invalid or
/// still being created.
pub(super) fn slot_range(slot: &Address, reader: Option<&Reader>) -> Result<SlotRange, Problem> {
    let reader = reader.ok_or_else(|| Problem::not_found(format!("its slot {slot} does not exist")))?;
    let no_position = || Problem::other(format!("{slot} has no position yet"));
    let lane = reader.lanes.first().ok_or_else(no_position)?;
    if let PositionStatus::Invalid(why) = &lane.standing {
        return Err(Problem::other(why));
    }

    let confirmed = Lsn::from_position(&lane.position).ok_or_else(no_position)?;
    let end = lane.end.get().and_then(|end| Lsn::parse(&end.text));
    Ok(SlotRange { confirmed: confirmed.0, end: end.map(|end| end.0) })
}

/// Gives the steps of a plan their directions, and refuses a step that the slot cannot serve.
///
/// `slot` is `None` if the slot could not be read. `is_saved` says whether the target is a saved position, as
/// in an undo.
pub(super) fn limit(plan: &mut Plan, slot: Option<&SlotRange>, is_saved: bool) -> Result<(), Problem> {
    let mut notes = Vec::new();
    for step in plan.steps.iter_mut().filter(|step| step.effect != Effect::Nothing) {
        notes.extend(limit_step(step, slot, is_saved, &mut plan.hazards).map_err(Problem::other)?);
    }
    plan.notes.extend(notes);

    // The undo of any step that is not known to go back may itself have to go back.
    if plan.changes().any(|step| !matches!(step.effect, Effect::Replays(_))) {
        plan.undo =
            Undo::Partial("once the connector runs, it advances its slot, and cannot go back".to_owned());
    }
    Ok(())
}

/// Checks one step against the slot, sets its effect if that is known, and adds to the `hazards`. Returns a
/// note for the plan, or why the step is refused.
fn limit_step(
    step: &mut Step,
    slot: Option<&SlotRange>,
    is_saved: bool,
    hazards: &mut Vec<Hazard>,
) -> Result<Option<String>, String> {
    let Some(to) = Lsns::from_position(&step.to) else { return Ok(None) };
    if let Some(end) = slot.and_then(|slot| slot.end)
        && to.highest > end
    {
        return Err(format!(
            "the LSN {} is beyond the end of the WAL ({end}), so later changes would be skipped",
            to.highest
        ));
    }

    let from = Lsns::from_position(&step.from);
    let is_back = from.is_some_and(|from| to.highest < from.highest || to.resume < from.resume);
    let how_to_check =
        format!("add ?{DATABASE_OPTION}=USER@HOST:PORT to the address, so that milepost checks the slot");
    if is_back {
        let Some(slot) = slot else {
            if !is_saved {
                return Err(format!("Debezium cannot go back behind its slot; {how_to_check}"));
            }
            // The undo of a move is safe until the connector has run, which the user may know.
            let message = "if the connector has run since, its slot has moved on: no change comes again, and the task may fail";
            hazards.push(Hazard::new(HazardKind::UncheckedRewind, message, how_to_check));
            return Ok(None);
        };
        if to.highest < slot.confirmed {
            return Err(format!(
                "Debezium cannot go back to the LSN {}: its slot is at {} and never sends earlier changes again; \
                 take a new snapshot of the tables instead",
                to.highest, slot.confirmed
            ));
        }
    }

    // A connector without an offset gets one from a copy or a restore.
    if from.is_none() && slot.is_none() {
        let message = "if the connector's slot was dropped or has passed this offset, changes are missing, and the task may fail";
        hazards.push(Hazard::new(HazardKind::UncheckedRewind, message, &how_to_check));
    }
    if from.is_none()
        && let Some(slot) = slot
        && to.highest < slot.confirmed
    {
        let message = format!(
            "the connector's slot is at {}, and never sends the changes between the LSN {} and that",
            slot.confirmed, to.highest
        );
        hazards.push(Hazard::new(
            HazardKind::SkipsRecords,
            message,
            "take a new snapshot of the tables instead",
        ));
    }

    step.effect = match from {
        None => Effect::Changes,
        Some(from) if from.resume == to.resume => {
            return Ok(Some("Debezium goes on at lsn_proc, which stays the same".to_owned()));
        }
        Some(from) => {
            // The slot sends only the transactions that commit after its position, so the part before that
            // may not count.
            let bytes = from.resume.abs_diff(to.resume);
            let distance = if slot.is_some_and(|slot| to.resume < slot.confirmed) {
                Measure::at_most(bytes, Unit::Bytes)
            } else {
                Measure::exact(bytes, Unit::Bytes)
            };
            if is_back { Effect::Replays(Some(distance)) } else { Effect::Skips(Some(distance)) }
        }
    };

    if slot.is_none() {
        return Ok(Some(format!("the end of the WAL is unknown; {how_to_check}")));
    }
    Ok(None)
}
