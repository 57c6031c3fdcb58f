//! The members of a group as their own connections show them, and the partitions that they were given.
//!
//! A client that was removed joins again on the same connection, and one that is closed ends it. That tells a consumer that keeps
//! losing its membership from a test that starts several consumers.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::TopicPartition;

use super::Mistake;

/// How long a member that has come back is watched before the group counts as finished. Its old work may end in a commit.
const RETURN_MS: u64 = 1000;
/// The machine counts as overloaded if the server's timers lose one part in this many of the time.
const LAG_SHARE: u64 = 8;
/// How much of a member id is kept. The id begins with the client id, which can be long.
const NAME_CHARS_MAX: usize = 100;

/// A request of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Visit {
    /// No other connection of this server ever has this number.
    pub(crate) connection: u64,
    /// Its position among the requests of all connections, from 1.
    pub(crate) number: u64,
}

/// What the members of a group have told the coordinator when they joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) protocol: Protocol,
    /// The rebalance timeout, which is `max.poll.interval.ms` in the clients that have that setting.
    pub(crate) poll_interval_ms: u64,
    /// The shorter of that and the session timeout.
    pub(crate) timeout_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    /// Classic, with an assignor that may need data of its own in each assignment, as those of Kafka Streams and Faust do.
    OwnAssignor,
    /// KIP-848.
    Consumer,
}

/// A time since the test began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Moment {
    pub(crate) ms: u64,
    /// By how much the server's own timers have been late in all. It grows quickly on an overloaded machine.
    pub(crate) lag_ms: u64,
}

/// A connection that works for a group.
#[derive(Default)]
struct Seat {
    /// Empty until the coordinator has accepted it.
    member: String,
    /// When this membership began.
    since: Option<Moment>,
    /// It has left after a whole `max.poll.interval.ms`, and may come back.
    has_left: bool,
    /// Test mode has removed or delayed it, so the end of this membership is not its fault.
    is_excused: bool,
    is_rejoining: bool,
    returned_ms: Option<u64>,
}

/// A partition since its last assignment.
#[derive(Default)]
pub(super) struct Claim {
    pub(super) owner: Option<String>,
    /// The owner has not given the partition up since. It keeps its position and its buffered records through a rebalance.
    pub(super) is_in_use: bool,
    /// The number of the last request before the assignment, or before its owner left.
    pub(super) since: u64,
    pub(super) start: Start,
    pub(super) lowest_sent: Option<i64>,
    /// The offset at which the group once began because it had none. It outlives assignments.
    pub(super) began_at_end: Option<BeganAtEnd>,
    /// A former owner that named the partition as its own in its last join. Its client has yet to revoke it, and may commit until then.
    pub(super) giving_up: Option<String>,
    /// The owner was told to give the partition up. This is its mistake if it now commits what it never processes.
    pub(super) handing_over: Option<Mistake>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BeganAtEnd {
    pub(super) offset: i64,
    /// It has happened to a group that had committed before.
    pub(super) is_after_loss: bool,
}

/// How the owner finds its first offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Start {
    #[default]
    Unknown,
    /// The group has no offset, and the client has only asked for the end of the log, which is this.
    AskedForEnd(i64),
    AskedForOther,
    /// It has fetched records that nobody had got before.
    Continued,
    /// It has fetched from this offset, which the group had got before.
    Repeated(i64),
}

impl Start {
    pub(super) fn has_fetched(self) -> bool {
        matches!(self, Self::Continued | Self::Repeated(_))
    }
}

#[derive(Default)]
pub(super) struct Members {
    seats: BTreeMap<u64, Seat>,
    has_had_seats: bool,
    pub(super) terms: Option<Terms>,
    pub(super) claims: BTreeMap<TopicPartition, Claim>,
    /// How often a member has joined again after its own timeout.
    pub(super) timeouts: u64,
    /// Those of them during which the machine was not overloaded.
    pub(super) clear_timeouts: u64,
    /// Those since a committed offset last changed.
    pub(super) timeouts_in_a_row: u64,
}

pub(super) fn name_of(member: &str) -> String {
    member.chars().take(NAME_CHARS_MAX).collect()
}

/// A client's timer may begin a little before the coordinator's answer.
fn reaches(lasted_ms: u64, timeout_ms: u64) -> bool {
    lasted_ms >= timeout_ms - timeout_ms / 10
}

impl Members {
    fn seat(&mut self, connection: u64) -> &mut Seat {
        self.has_had_seats = true;
        self.seats.entry(connection).or_default()
    }

    /// A client without a membership asks for one.
    pub(super) fn note_join(&mut self, connection: u64, terms: Terms, now: Moment) {
        self.terms = Some(terms);
        let seat = self.seat(connection);
        let Some(since) = seat.since.take() else { return };
        let has_timed_out =
            std::mem::take(&mut seat.has_left) || reaches(now.ms - since.ms, terms.timeout_ms);
        seat.is_rejoining = true;
        if !std::mem::take(&mut seat.is_excused) && has_timed_out {
            self.timeouts += 1;
            self.timeouts_in_a_row += 1;
            self.clear_timeouts += u64::from((now.lag_ms - since.lag_ms) * LAG_SHARE < now.ms - since.ms);
        }
    }

    /// The coordinator has accepted a request of this member.
    pub(super) fn note_member(&mut self, connection: u64, member: &str, now: Moment) {
        let member = name_of(member);
        self.seats.retain(|other, seat| *other == connection || seat.member != member);
        let seat = self.seat(connection);
        seat.member = member;
        seat.since.get_or_insert(now);
        if std::mem::take(&mut seat.is_rejoining) {
            seat.returned_ms = Some(now.ms);
        }
    }

    /// A client commits without a membership.
    pub(super) fn note_outsider(&mut self, connection: u64) {
        self.seat(connection);
    }

    pub(super) fn note_leave(&mut self, visit: Visit, now_ms: u64) {
        let Some(seat) = self.seats.get_mut(&visit.connection) else { return };
        for claim in self.claims.values_mut().filter(|claim| claim.owner.as_ref() == Some(&seat.member)) {
            (claim.owner, claim.since) = (None, visit.number);
        }
        let lasted = seat.since.zip(self.terms);
        if lasted.is_some_and(|(since, terms)| reaches(now_ms - since.ms, terms.poll_interval_ms)) {
            seat.has_left = true;
        } else {
            self.seats.remove(&visit.connection);
        }
    }

    /// Returns whether it was the connection of a member.
    pub(super) fn note_closed(&mut self, connection: u64) -> bool {
        self.seats.remove(&connection).is_some_and(|seat| seat.since.is_some() && !seat.has_left)
    }

    pub(super) fn forget_connections(&mut self) {
        self.seats.clear();
        self.has_had_seats = false;
    }

    pub(super) fn excuse(&mut self) {
        self.seats.values_mut().for_each(|seat| seat.is_excused |= seat.since.is_some());
    }

    pub(super) fn assign(&mut self, at: TopicPartition, member: &str, since: u64) {
        let claim = self.claims.entry(at).or_default();
        *claim = Claim {
            owner: Some(name_of(member)),
            is_in_use: true,
            since,
            began_at_end: claim.began_at_end,
            giving_up: claim.giving_up.take(),
            ..Claim::default()
        };
    }

    /// The partitions that a member has got and has not given up.
    pub(super) fn in_use_by(&self, member: &str) -> BTreeSet<TopicPartition> {
        let member = Some(name_of(member));
        let in_use = self.claims.iter().filter(|(_, claim)| claim.is_in_use && claim.owner == member);
        in_use.map(|(at, _)| *at).collect()
    }

    /// A member joins, and says which partitions it still has.
    pub(super) fn note_owned(&mut self, member: &str, owned: &BTreeSet<TopicPartition>) {
        let member = Some(name_of(member));
        for (at, claim) in &mut self.claims {
            if claim.owner == member && !owned.contains(at) {
                claim.is_in_use = false;
            }
            if owned.contains(at) && claim.owner != member {
                claim.giving_up.clone_from(&member);
            } else if claim.giving_up == member {
                claim.giving_up = None;
            }
        }
    }

    /// All clients of the group have left it or closed their connections.
    pub(super) fn have_gone(&self) -> bool {
        self.has_had_seats && self.seats.values().all(|seat| seat.has_left)
    }

    /// Whether a member is known on another connection. Its client has then given up one of the two, with the requests on it.
    pub(super) fn is_elsewhere(&self, member: &str, connection: u64) -> bool {
        let member = name_of(member);
        !member.is_empty()
            && self.seats.iter().any(|(other, seat)| *other != connection && seat.member == member)
    }

    /// The members whose connections are open, also if the coordinator has removed them.
    pub(super) fn connected(&self) -> impl Iterator<Item = &str> {
        self.seats.values().map(|seat| seat.member.as_str()).filter(|member| !member.is_empty())
    }

    /// A member has just come back, or a partition without its offset has an owner that has not fetched yet.
    pub(super) fn are_returning(&self, now_ms: u64, has_credit: &dyn Fn(TopicPartition) -> bool) -> bool {
        let is_connected = |owner: &String| self.connected().any(|member| member == owner);
        let is_starting = |(at, claim): (&TopicPartition, &Claim)| {
            !claim.start.has_fetched() && has_credit(*at) && claim.owner.as_ref().is_some_and(is_connected)
        };
        self.seats.values().filter_map(|seat| seat.returned_ms).any(|then_ms| now_ms < then_ms + RETURN_MS)
            || self.claims.iter().any(is_starting)
    }
}
