//! The server's answers as readers.

use std::collections::{BTreeMap, BTreeSet};

use milepost_positions::{
    Activity, Address, Due, Known, Lane, Listing, Loss, Margin, Measure, Native, Position, PositionStatus,
    Problem, Reader, Unit,
};
use serde::{Deserialize, Serialize};

use super::transactions::OpenTransaction;
use super::{Lsn, SYSTEM};

/// The name of the only lane.
pub(super) const LANE: &str = "wal";
/// A primary that becomes a standby keeps its slots, and their readers follow the new primary.
const FIX_ON_STANDBY: &str = "this server is a standby. If the slot is left from its time as the primary, and the \
    reader now uses the new one, drop it here with pg_drop_replication_slot; otherwise find out which program should \
    read or advance it";

/// The state of a server and its slots at one moment.
#[derive(Debug)]
pub(super) struct Look {
    /// The name and the port by which the server was reached.
    pub(super) host: (String, u16),
    pub(super) server: Server,
    /// The logical slots of all databases, and the physical slots.
    pub(super) slots: Vec<Slot>,
    /// The server's system identifier. Some hosted services refuse to tell it.
    pub(super) identifier: Result<String, Problem>,
    /// Why the server did not tell the end of its WAL.
    pub(super) end_refusal: Option<Problem>,
    /// Why the server takes no command of the replication protocol, if a plan has tried one.
    pub(super) replication_refusal: Option<Problem>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Server {
    /// The version as a number, such as 150018 for 15.18.
    pub(super) version: u32,
    pub(super) is_standby: bool,
    /// The end of the WAL: what a primary has flushed, or what a standby has replayed.
    pub(super) end: Option<Lsn>,
    /// The number of standbys that are connected to the server.
    pub(super) standbys: u32,
    pub(super) settings: Settings,
    /// The setting of this name, which exists since version 17.
    pub(super) synchronized_standby_slots: Option<String>,
    #[serde(default)]
    pub(super) statistics: Statistics,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) oldest_transaction: Option<OpenTransaction>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_patroni: bool,
    /// The publications of the connected database. They are read only if the command also has a Connect
    /// cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) publications: Vec<Publication>,
    /// The replicated tables of each database. Only a thorough look reads them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) tables: BTreeMap<String, Tables>,
}

/// The tables that a database publishes and subscribes to, each as `schema.table`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Tables {
    pub(super) published: Vec<PublishedTable>,
    /// The names of all publications, also of those without tables.
    #[serde(default)]
    pub(super) publications: BTreeSet<String>,
    /// All tables up to a limit, each with the table of which it is a partition.
    #[serde(default)]
    pub(super) parents: BTreeMap<String, Option<String>>,
    pub(super) subscribed: Vec<SubscribedTable>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SubscribedTable {
    pub(super) subscription: String,
    pub(super) name: String,
    /// Whether the first copy has ended, or was left out.
    pub(super) is_ready: bool,
    /// Where the first copy ended in the publisher's WAL. It is `None` after `copy_data = false`.
    pub(super) copied_at: Option<Lsn>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PublishedTable {
    pub(super) publication: String,
    pub(super) name: String,
    /// The tables of which this one is a partition.
    pub(super) ancestors: Vec<String>,
}

/// The counters of the server, from version 15 on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Statistics {
    /// The transactions that each slot has decoded, with repetitions.
    pub(super) decoded: BTreeMap<String, u64>,
    /// The subscriptions that write into this server.
    pub(super) subscriptions: Vec<Subscription>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Subscription {
    pub(super) name: String,
    pub(super) database: String,
    pub(super) errors: u64,
    pub(super) has_worker: bool,
    #[serde(default)]
    pub(super) is_enabled: bool,
    #[serde(default)]
    pub(super) disables_on_error: bool,
    /// Whether a table is not copied yet, and copying has had errors. Only the subscription's own database
    /// shows this.
    #[serde(default)]
    pub(super) is_copy_failing: bool,
    /// The tables that are not copied yet, or 0 while a worker copies one. Only the subscription's own
    /// database shows them.
    #[serde(default)]
    pub(super) tables_waiting: u64,
    /// Up to three tables that are not copied yet, first those whose copy has begun.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) uncopied_tables: Vec<String>,
    /// The name of the subscription's slot on the publisher.
    pub(super) slot: Option<String>,
    /// The subscription's own position, after which it asks for changes. Only a superuser sees it by default.
    pub(super) origin: Option<Lsn>,
    /// The host and the port that the subscription connects to. Only a superuser sees them by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) publisher: Option<(String, u16)>,
    #[serde(default)]
    pub(super) publications: Vec<String>,
    /// The column `subtwophasestate`, which is `e` once `two_phase` is in effect.
    pub(super) two_phase_state: Option<char>,
    /// How far the worker has heard from the publisher. `None` without a worker, or before the first answer.
    pub(super) received_lsn: Option<Lsn>,
    /// A process for whose lock a worker waits. 0 stands for a prepared transaction.
    pub(super) blocking_pid: Option<i32>,
    /// When the longest present wait of a worker for a lock began.
    pub(super) blocked_since: Option<String>,
}

/// A publication, and what it leaves out or renames.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Publication {
    pub(crate) name: String,
    pub(crate) database: String,
    /// The tables that the publication lacks, each as `schema.table`.
    pub(crate) unpublished: Vec<String>,
    /// The partitions of the database that store rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Partition {
    /// The partition and then its ancestors, each as `schema.table`.
    pub(crate) lineage: Vec<String>,
    /// The name under which the publication sends the partition's changes, if it sends them.
    pub(crate) sent_as: Option<String>,
}

/// The server's limits for slots. A setting that its version lacks is `None`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) max_replication_slots: usize,
    /// In MiB; -1 is no limit.
    pub(super) max_slot_wal_keep_size: Option<i64>,
    /// In seconds; 0 is no limit.
    pub(super) idle_replication_slot_timeout: Option<u64>,
}

impl Settings {
    /// Returns the most WAL that a slot may keep, or `None` if there is no limit.
    pub(super) fn kept_bytes_max(&self) -> Option<u64> {
        let mebibytes = u64::try_from(self.max_slot_wal_keep_size?).ok()?;
        Some(mebibytes.saturating_mul(1 << 20))
    }

    /// Returns the longest time that a slot may be idle, or `None` if there is no limit.
    pub(super) fn idle_ms_max(&self) -> Option<u64> {
        let seconds = self.idle_replication_slot_timeout.filter(|seconds| *seconds > 0)?;
        Some(seconds.saturating_mul(1000))
    }
}

/// The native fields of a listing.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ServerFacts {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(super) server: Server,
    /// The system identifier, which a primary shares with its standbys.
    pub(super) identifier: Option<String>,
    pub(super) physical_slots: Vec<Slot>,
    /// All logical slots of the server by name, also those that the address does not select.
    #[serde(default)]
    pub(super) logical_slots: BTreeMap<String, SlotSummary>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SlotSummary {
    pub(super) database: String,
    pub(super) is_active: bool,
}

#[cfg(feature = "connect")]
impl ServerFacts {
    pub(crate) fn publications(&self) -> &[Publication] {
        &self.server.publications
    }

    /// Returns the end of the WAL, unless the server is a standby, which may be behind.
    pub(crate) fn end_of_primary(&self) -> Option<Lsn> {
        if self.server.is_standby { None } else { self.server.end }
    }
}

/// A row of `pg_replication_slots`, and the native fields of a reader. A column that the server's version
/// lacks is `None`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(super) slot_name: String,
    /// A physical slot has no database.
    pub(super) database: Option<String>,
    pub(super) plugin: Option<String>,
    pub(super) temporary: bool,
    pub(super) active_pid: Option<i32>,
    pub(super) application_name: Option<String>,
    /// The reader's address, which only `pg_monitor` and the reader's own role see.
    pub(super) client_addr: Option<String>,
    pub(super) confirmed_flush_lsn: Option<Lsn>,
    pub(super) restart_lsn: Option<Lsn>,
    /// The age of the slot's `xmin`, in transactions. A standby sets it with `hot_standby_feedback`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) xmin_age: Option<i64>,
    /// The age of the slot's `catalog_xmin`, in transactions.
    pub(super) catalog_xmin_age: Option<i64>,
    pub(super) wal_status: Option<String>,
    pub(super) safe_wal_size: Option<i64>,
    pub(super) two_phase: Option<bool>,
    pub(super) conflicting: Option<bool>,
    pub(super) invalidation_reason: Option<String>,
    pub(super) inactive_ms: Option<i64>,
    pub(super) failover: Option<bool>,
    pub(super) synced: Option<bool>,
}

impl Slot {
    /// Whether the reader gets transactions as soon as they are prepared. A copy of the slot shows them only
    /// once they are committed.
    pub(super) fn has_two_phase(&self) -> bool {
        self.two_phase == Some(true)
    }

    /// Returns why PostgreSQL has invalidated the slot, so that nobody can read it any more. A valid slot
    /// gives `None`.
    pub(super) fn why_invalid(&self) -> Option<String> {
        let wal_removed = "it needed more WAL than max_slot_wal_keep_size allows";
        let why = match self.invalidation_reason.as_deref() {
            Some("idle_timeout") => "nothing read it for longer than idle_replication_slot_timeout",
            Some("wal_removed") => wal_removed,
            Some(reason) => reason,
            // Older versions have no column with the reason, so two other columns tell it.
            None if self.conflicting == Some(true) => "it conflicts with the recovery of this standby",
            None if self.wal_status.as_deref() == Some("lost") => wal_removed,
            None => return None,
        };
        Some(format!("PostgreSQL has invalidated the slot {}: {why}", self.slot_name))
    }

    /// Whether the slot is a standby's copy of a slot on the primary.
    pub(crate) fn is_synced(&self, facts: &ServerFacts) -> bool {
        facts.server.is_standby && self.synced == Some(true)
    }

    /// Returns the fix for an idle slot of a standby, unless the server itself copies it from the primary.
    pub(super) fn fix_if_left_on_standby(&self, server: &Server) -> Option<&'static str> {
        let may_be_left = server.is_standby && self.active_pid.is_none() && self.synced != Some(true);
        if may_be_left { Some(FIX_ON_STANDBY) } else { None }
    }

    fn activity(&self) -> Activity {
        let Some(pid) = self.active_pid else { return Activity::Idle };
        let name = self.application_name.as_ref().map_or_else(String::new, |name| format!(" {name}"));
        let client = self.client_addr.as_ref().map_or_else(String::new, |client| format!(" at {client}"));
        Activity::Active(format!("the client{name}{client} reads the slot (active_pid {pid})"))
    }
}

impl Look {
    /// The logical slot that an address names.
    pub(super) fn slot(&self, address: &Address) -> Option<&Slot> {
        self.slots
            .iter()
            .find(|slot| slot.slot_name == address.name() && slot.database.as_deref() == address.part(0))
    }

    pub(super) fn facts(&self) -> ServerFacts {
        let mut logical_slots = BTreeMap::new();
        for slot in &self.slots {
            if let Some(database) = slot.database.clone() {
                let summary = SlotSummary { database, is_active: slot.active_pid.is_some() };
                logical_slots.insert(slot.slot_name.clone(), summary);
            }
        }
        ServerFacts {
            host: self.host.0.clone(),
            port: self.host.1,
            server: self.server.clone(),
            identifier: self.identifier.clone().ok(),
            physical_slots: self.slots.iter().filter(|slot| slot.database.is_none()).cloned().collect(),
            logical_slots,
        }
    }

    pub(super) fn why_no_end(&self) -> &str {
        self.end_refusal.as_ref().map_or("the standby has replayed nothing", |refusal| &refusal.message)
    }

    /// Returns the only lane of a slot: its position, its lag, and its margins.
    fn lane(&self, slot: &Slot) -> Lane {
        let position = match slot.confirmed_flush_lsn {
            Some(confirmed) => Position::At(confirmed.place()),
            None => {
                Position::Unknown("the slot is being created, and waits for open transactions".to_owned())
            }
        };
        let mut lane = Lane::new(LANE, position);
        lane.source = self.identifier.clone().ok();
        lane.end = match self.server.end {
            Some(end) => Known::Is(end.place()),
            None => Known::Unknown(self.why_no_end().to_owned()),
        };

        // An invalid slot keeps no WAL, and nobody can read its lag.
        if let Some(why) = slot.why_invalid() {
            lane.standing = PositionStatus::Invalid(why);
            return lane;
        }
        lane.margins = self.margins(slot);
        lane.idle_fix = slot.fix_if_left_on_standby(&self.server);
        lane.margin_fix = self.margin_fix(slot);

        let decoded = self.server.statistics.decoded.get(&slot.slot_name);
        let decoded = decoded.and_then(|count| i64::try_from(*count).ok());
        lane.offered_count = decoded;
        if slot.active_pid.is_some() {
            // The lag need not be due: the WAL has the changes of all databases, and Debezium without
            // heartbeats confirms only its own.
            lane.due = Due::Perhaps;
        } else {
            // A reader that fails is connected for moments only, but each attempt decodes the same
            // transaction again.
            lane.failure_count = decoded;
        }

        let Some(end) = self.server.end else { return lane };
        lane.kept_bytes = slot.restart_lsn.map(|restart| end.0.saturating_sub(restart.0));

        let Some(confirmed) = slot.confirmed_flush_lsn else { return lane };
        if confirmed <= end {
            lane.standing = PositionStatus::Within;
            lane.lag = vec![confirmed.distance(end)];
        } else if !self.server.is_standby {
            // On a standby this is no fault: it may get a position before it has replayed the WAL up to
            // there.
            lane.standing = PositionStatus::BeyondEnd;
        }
        lane
    }

    /// Returns the fix for a slot whose margin is not used up by the lag of a running reader.
    fn margin_fix(&self, slot: &Slot) -> Option<String> {
        if let Some(fix) = slot.fix_if_left_on_standby(&self.server) {
            return Some(fix.to_owned());
        }

        let transaction_fix = self.transaction_fix(slot);
        if slot.active_pid.is_some() {
            return transaction_fix;
        }
        // Only a reader moves `restart_lsn`, so the end of a transaction frees nothing without one.
        Some(match transaction_fix {
            Some(fix) => format!("start the reader. Also, {fix}"),
            None => "start the reader and let it catch up, or raise max_slot_wal_keep_size".to_owned(),
        })
    }

    /// Returns the fix for a slot that keeps more WAL for an open transaction than for its lag.
    fn transaction_fix(&self, slot: &Slot) -> Option<String> {
        let transaction = self.server.oldest_transaction.as_ref().filter(|oldest| oldest.may_hold_wal())?;
        let end = self.server.end?;
        // A slot that is being created has no position yet, and its reader has nothing to read.
        let position = slot.confirmed_flush_lsn.unwrap_or(end);
        let lag_bytes = end.0.saturating_sub(position.0);
        let bytes_before_position = position.0.saturating_sub(slot.restart_lsn?.0);
        if bytes_before_position <= lag_bytes {
            return None;
        }
        Some(format!(
            "{}. A higher max_slot_wal_keep_size only postpones the loss",
            transaction.fix_for_kept_wal()
        ))
    }

    /// Returns what is left until each of the server's limits invalidates the slot.
    pub(super) fn margins(&self, slot: &Slot) -> Vec<Margin> {
        let settings = &self.server.settings;
        let mut margins = Vec::new();

        if let Some(left) = slot.safe_wal_size
            && let Some(limit) = settings.kept_bytes_max()
        {
            let left = Measure::exact(u64::try_from(left).unwrap_or(0), Unit::Bytes);
            margins.push(Margin { loses: Loss::Records, left, limit, setting: "max_slot_wal_keep_size" });
        }

        // PostgreSQL does not apply the idle timeout to a standby's copy of a slot.
        if let Some(idle_ms) = slot.inactive_ms
            && let Some(limit) = settings.idle_ms_max()
            && !slot.is_synced(&self.facts())
        {
            // The slot may last longer, because only the next checkpoint applies the limit.
            let left_ms = limit.saturating_sub(u64::try_from(idle_ms).unwrap_or(0));
            let left = Measure::at_least(left_ms, Unit::Milliseconds);
            margins.push(Margin {
                loses: Loss::Position,
                left,
                limit,
                setting: "idle_replication_slot_timeout",
            });
        }
        margins
    }

    /// Explains why an address names no logical slot.
    fn missing_slot_problem(&self, address: &Address) -> Problem {
        let name = address.name();
        let Some(slot) = self.slots.iter().find(|slot| slot.slot_name == name) else {
            return Problem::not_found(format!("there is no slot {name}"));
        };
        match &slot.database {
            Some(database) => Problem::other(format!(
                "the slot {name} belongs to the database {database}; use {}",
                address.with_path([database, name])
            )),
            None => Problem::other(format!("{name} is a physical slot; milepost reads only logical ones")),
        }
    }
}

/// Returns the logical slots at or below an address.
pub(super) fn listing(address: &Address, look: &Look) -> Result<Listing, Problem> {
    let mut readers = Vec::new();
    for slot in &look.slots {
        // A slot without a database is physical.
        let Some(database) = &slot.database else { continue };
        let slot_address = address.with_path([database, &slot.slot_name]);
        if slot_address.is_within(address) {
            readers.push(Reader {
                address: slot_address,
                activity: slot.activity(),
                lanes: vec![look.lane(slot)],
                native: Native::from_facts(slot),
            });
        }
    }
    if readers.is_empty() && SYSTEM.names_one_reader(address) {
        return Err(look.missing_slot_problem(address));
    }

    let mut listing = Listing::new(SYSTEM.name, address, readers);
    listing.native = Native::from_facts(&look.facts());
    if let Err(problem) = &look.identifier {
        let effect = "the server's identifier is unknown, so a restore cannot tell it from another server";
        listing.unseen.push(problem.clone().about(effect));
    }
    if let Some(problem) = &look.end_refusal {
        listing.unseen.push(problem.clone().about("the end of the WAL is unknown, and with it the lag"));
    }
    Ok(listing)
}
