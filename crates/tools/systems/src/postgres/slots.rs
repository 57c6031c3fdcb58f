//! The server's answers as readers.

use std::collections::BTreeMap;

use milepost_positions::{
    Activity, Address, Due, Known, Lane, Listing, Loss, Margin, Measure, Native, Position, PositionStatus,
    Problem, Reader, Unit,
};
use serde::{Deserialize, Serialize};

use super::{Lsn, SYSTEM};

/// The name of the only lane.
pub(super) const LANE: &str = "wal";

/// All that one look tells.
#[derive(Debug)]
pub(super) struct Look {
    /// The name and the port by which the server was reached.
    pub(super) host: (String, u16),
    pub(super) server: Server,
    /// Those of all databases, and the physical ones.
    pub(super) slots: Vec<Slot>,
    /// Some services refuse to tell it.
    pub(super) identifier: Result<String, Problem>,
    /// Why the server did not tell the end of its WAL.
    pub(super) end_refusal: Option<Problem>,
    /// Why the server takes no command of the replication protocol, if a plan has tried one.
    pub(super) replication_refusal: Option<Problem>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Server {
    /// Such as 150018.
    pub(super) version: u32,
    pub(super) is_standby: bool,
    pub(super) end: Option<Lsn>,
    /// Those that are connected to it.
    pub(super) standbys: u32,
    pub(super) settings: Settings,
    /// Since version 17.
    pub(super) synchronized_standby_slots: Option<String>,
    #[serde(default)]
    pub(super) statistics: Statistics,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_patroni: bool,
    /// Those of the connected database, if a Connect cluster may need them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) publications: Vec<Publication>,
}

/// The counters of the server, from version 15 on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Statistics {
    /// The transactions that each slot has decoded, with repetitions.
    pub(super) decoded: BTreeMap<String, u64>,
    /// Those that write into this server.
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
    /// A table is not copied yet, and copying has had errors. Only the subscription's own database shows that.
    #[serde(default)]
    pub(super) is_copy_failing: bool,
    /// The tables that are not copied yet, or 0 while a worker copies one. Only the subscription's own database shows them.
    #[serde(default)]
    pub(super) tables_waiting: u64,
    /// The name of its slot on the publisher.
    pub(super) slot: Option<String>,
    /// Its own position: it asks for the changes after this one. Only a superuser sees it by default.
    pub(super) origin: Option<Lsn>,
}

/// A publication of some tables.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Publication {
    pub(crate) name: String,
    pub(crate) database: String,
    /// The first of the tables that it lacks, each with its schema.
    pub(crate) unpublished: Vec<String>,
}

/// Older versions lack the last two.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) max_replication_slots: usize,
    /// In MiB; -1 is no limit.
    pub(super) max_slot_wal_keep_size: Option<i64>,
    /// In seconds; 0 is no limit.
    pub(super) idle_replication_slot_timeout: Option<u64>,
}

impl Settings {
    pub(super) fn kept_bytes_max(&self) -> Option<u64> {
        u64::try_from(self.max_slot_wal_keep_size?).ok().map(|size| size.saturating_mul(1 << 20))
    }

    pub(super) fn idle_ms_max(&self) -> Option<u64> {
        self.idle_replication_slot_timeout.filter(|time| *time > 0).map(|time| time.saturating_mul(1000))
    }
}

/// The own fields of a listing.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ServerFacts {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(super) server: Server,
    /// A primary and its standbys have the same.
    pub(super) identifier: Option<String>,
    pub(super) physical_slots: Vec<Slot>,
}

#[cfg(feature = "connect")]
impl ServerFacts {
    pub(crate) fn publications(&self) -> &[Publication] {
        &self.server.publications
    }

    pub(crate) fn end_of_primary(&self) -> Option<Lsn> {
        self.server.end.filter(|_| !self.server.is_standby)
    }
}

/// A row of `pg_replication_slots`, and the own fields of a reader. What a version lacks is `None`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(super) slot_name: String,
    /// A physical slot has none.
    pub(super) database: Option<String>,
    pub(super) plugin: Option<String>,
    pub(super) temporary: bool,
    pub(super) active_pid: Option<i32>,
    pub(super) application_name: Option<String>,
    /// Only `pg_monitor` and the reader's own role see it.
    pub(super) client_addr: Option<String>,
    pub(super) confirmed_flush_lsn: Option<Lsn>,
    pub(super) restart_lsn: Option<Lsn>,
    /// In transactions.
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
    /// Whether the reader gets transactions as soon as they are prepared. A copy of the slot shows them only once they are committed.
    pub(super) fn has_two_phase(&self) -> bool {
        self.two_phase == Some(true)
    }

    /// Why nobody can read it any more.
    pub(super) fn invalidity(&self) -> Option<String> {
        let why = match (self.invalidation_reason.as_deref(), self.conflicting, self.wal_status.as_deref()) {
            (Some("idle_timeout"), ..) => "nothing read it for longer than idle_replication_slot_timeout",
            (Some("wal_removed"), ..) | (None, None | Some(false), Some("lost")) => {
                "it needed more WAL than max_slot_wal_keep_size allows"
            }
            (Some(reason), ..) => reason,
            (None, Some(true), _) => "it conflicts with the recovery of this standby",
            (None, ..) => return None,
        };
        Some(format!("PostgreSQL has invalidated the slot {}: {why}", self.slot_name))
    }

    /// Whether it is a standby's copy of a slot on the primary.
    pub(crate) fn is_synced(&self, facts: &ServerFacts) -> bool {
        facts.server.is_standby && self.synced == Some(true)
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
        ServerFacts {
            host: self.host.0.clone(),
            port: self.host.1,
            server: self.server.clone(),
            identifier: self.identifier.clone().ok(),
            physical_slots: self.slots.iter().filter(|slot| slot.database.is_none()).cloned().collect(),
        }
    }

    pub(super) fn why_no_end(&self) -> &str {
        self.end_refusal.as_ref().map_or("the standby has replayed nothing", |refusal| &refusal.message)
    }

    fn lane(&self, slot: &Slot) -> Lane {
        let (confirmed, end) = (slot.confirmed_flush_lsn, self.server.end);
        let position = match confirmed {
            Some(confirmed) => Position::At(confirmed.place()),
            None => {
                Position::Unknown("the slot is being created, and waits for open transactions".to_owned())
            }
        };
        let mut lane = Lane {
            source: self.identifier.clone().ok(),
            end: end
                .map_or_else(|| Known::Unknown(self.why_no_end().to_owned()), |end| Known::Is(end.place())),
            ..Lane::new(LANE, position)
        };
        if let Some(why) = slot.invalidity() {
            return Lane { standing: PositionStatus::Invalid(why), ..lane };
        }
        lane.kept_bytes = end.zip(slot.restart_lsn).map(|(end, restart)| end.0.saturating_sub(restart.0));
        lane.margins = self.margins(slot);
        let decoded = self.server.statistics.decoded.get(&slot.slot_name);
        let decoded = decoded.and_then(|count| i64::try_from(*count).ok());
        lane.offered_count = decoded;
        if slot.active_pid.is_some() {
            // The WAL has the changes of all databases, and Debezium without heartbeats confirms only those that it gets.
            lane.due = Due::Perhaps;
        } else {
            // A reader that fails is connected for moments only, but each attempt decodes the same transaction again.
            lane.failure_count = decoded;
        }
        match confirmed.zip(end) {
            Some((confirmed, end)) if confirmed <= end => {
                (lane.standing, lane.lag) = (PositionStatus::Within, vec![confirmed.distance(end)]);
            }
            // A standby may get a position before it has replayed the WAL up to there.
            Some(_) if !self.server.is_standby => lane.standing = PositionStatus::BeyondEnd,
            _ => {}
        }
        lane
    }

    pub(super) fn margins(&self, slot: &Slot) -> Vec<Margin> {
        let settings = &self.server.settings;
        let size = slot.safe_wal_size.zip(settings.kept_bytes_max()).map(|(left, limit)| Margin {
            loses: Loss::Records,
            left: Measure::exact(u64::try_from(left).unwrap_or(0), Unit::Bytes),
            limit,
            setting: "max_slot_wal_keep_size",
        });
        let idle_ms = slot.inactive_ms.filter(|_| !slot.is_synced(&self.facts()));
        let time = idle_ms.zip(settings.idle_ms_max()).map(|(idle_ms, limit)| Margin {
            loses: Loss::Position,
            // The next checkpoint applies the limit.
            left: Measure::at_least(
                limit.saturating_sub(u64::try_from(idle_ms).unwrap_or(0)),
                Unit::Milliseconds,
            ),
            limit,
            setting: "idle_replication_slot_timeout",
        });
        size.into_iter().chain(time).collect()
    }

    fn absence(&self, address: &Address) -> Problem {
        let name = address.name();
        match self.slots.iter().find(|slot| slot.slot_name == name).map(|slot| &slot.database) {
            Some(Some(database)) => Problem::other(format!(
                "the slot {name} belongs to the database {database}; use {}",
                address.with_path([database, name])
            )),
            Some(None) => {
                Problem::other(format!("{name} is a physical slot; milepost reads only logical ones"))
            }
            None => Problem::not_found(format!("there is no slot {name}")),
        }
    }
}

/// The logical slots at or below an address.
pub(super) fn listing(address: &Address, look: &Look) -> Result<Listing, Problem> {
    let reader = |slot: &Slot| {
        let its = address.with_path([slot.database.as_ref()?, &slot.slot_name]);
        its.is_within(address).then(|| Reader {
            address: its,
            activity: slot.activity(),
            lanes: vec![look.lane(slot)],
            native: Native::from_facts(slot),
        })
    };
    let mut listing = Listing::new(SYSTEM.name, address, look.slots.iter().filter_map(reader).collect());
    if listing.readers.is_empty() && SYSTEM.names_one_reader(address) {
        return Err(look.absence(address));
    }
    listing.native = Native::from_facts(&look.facts());
    let unknown = "the server's identifier is unknown, so a restore cannot tell it from another server";
    listing.unseen.extend(look.identifier.clone().err().map(|problem| problem.about(unknown)));
    let unknown = "the end of the WAL is unknown, and with it the lag";
    listing.unseen.extend(look.end_refusal.clone().map(|problem| problem.about(unknown)));
    Ok(listing)
}
