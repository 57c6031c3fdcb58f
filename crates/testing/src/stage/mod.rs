//! Everything of one server but its sockets: the node, the faults and the observations.

mod inject;
mod play;
mod reports;
pub(crate) mod traffic;

use std::time::{Duration, Instant};

use milepost_config::Endpoint;
use milepost_node::OtherBroker;
use tokio::sync::watch;

use crate::broker::Broker;
use crate::faults::armed::Armed;
use crate::faults::gaps::Gaps;
use crate::faults::rebalance::Rebalances;
use crate::faults::withhold::Withheld;
use crate::verdict::judge::{Circumstances, Time};
use crate::watch::Watch;
use crate::{Error, Injected, Kind, Question, Verdict};
use play::{Act, Play};
use reports::Held;

/// How often commits are read and the size of the data is checked, if no command does it.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How often a delayed report or a running scenario is looked after, and the lag of the server is measured while a group has members.
const TICK: Duration = Duration::from_millis(40);
/// How long a sweep waits for the last work of a consumer whose commits are ahead of it. That work tells which mistake it is.
const AFTERMATH_MS: u64 = 2000;

/// The port of a connection. Clients take the two for different brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    First,
    Second,
}

/// What a reset removes.
#[derive(Default)]
struct Test {
    watch: Watch,
    injected: Vec<Injected>,
    armed: Armed,
    rebalances: Rebalances,
    withheld: Option<Withheld>,
    gaps: Gaps,
    held: Vec<Held>,
    act: Act,
    /// `None` until the coordinator has moved. Clients know only the first port then.
    coordinator: Option<Port>,
    /// A group may have expired while its members were running.
    has_skipped_time: bool,
    down_until: Option<Instant>,
}

pub(crate) struct Stage {
    pub(crate) broker: Broker,
    /// Changes when a node ends. Its connections must not touch the next one, which uses the same ids.
    pub(crate) node_ended: watch::Sender<()>,
    second_port: u16,
    next_upkeep: Instant,
    next_tick: Option<Instant>,
    /// The number of connections and delayed reports so far. It gives each an id.
    ids: u64,
    /// A reset begins the scenario again.
    play: Option<Play>,
    test: Test,
}

impl Stage {
    pub(crate) fn new(broker: Broker, second_port: u16) -> Self {
        let next_upkeep = Instant::now() + UPKEEP_INTERVAL;
        let node_ended = watch::Sender::new(());
        Self {
            broker,
            node_ended,
            second_port,
            next_upkeep,
            next_tick: None,
            ids: 0,
            play: None,
            test: Test::default(),
        }
    }

    pub(crate) fn new_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub(crate) fn note_closed(&mut self, connection: u64) {
        self.test.watch.note_closed(connection);
    }

    pub(crate) fn is_down(&self) -> bool {
        self.test.down_until.is_some()
    }

    /// Takes a step, and returns the time until the next one.
    pub(crate) fn step(&mut self) -> Result<Duration, Error> {
        let now = Instant::now();
        self.release_reports(now);
        let pause = self.tick(now);
        match self.test.down_until {
            Some(until) if now < until => {
                self.test.watch.ledger().note_progress();
                return Ok(pause.min(until - now).min(UPKEEP_INTERVAL));
            }
            Some(_) => self.crash(Duration::ZERO)?,
            None => {}
        }
        if self.next_upkeep <= now {
            self.next_upkeep = now + UPKEEP_INTERVAL;
            self.broker.limit_memory();
            self.test.watch.catch_up(&mut self.broker);
        }
        self.act(now);
        if self.broker.step() {
            return Ok(Duration::ZERO);
        }
        Ok(self.broker.idle_time().unwrap_or(Duration::MAX).min(pause).min(self.next_upkeep - now))
    }

    /// Returns the time until the next tick.
    fn tick(&mut self, now: Instant) -> Duration {
        if let Some(due) = self.next_tick.take_if(|due| *due <= now) {
            self.test.watch.ledger().note_lag(u64::try_from((now - due).as_millis()).unwrap_or(0));
        }
        if self.next_tick.is_none() && (self.is_playing() || self.test.watch.ledger().has_members()) {
            self.next_tick = Some(now + TICK);
        }
        self.next_tick.map_or(Duration::MAX, |due| due - now)
    }

    pub(crate) fn reset(&mut self) -> Result<(), Error> {
        self.keep_outcome()?;
        self.node_ended.send_replace(());
        self.test = Test::default();
        self.broker.reset()
    }

    /// A report waits for its answer, or a scenario has begun and is not over.
    fn is_playing(&self) -> bool {
        !self.test.held.is_empty() || self.test.act.is_running()
    }

    fn judge(&mut self, question: &Question, time: Time) -> Result<Verdict, Error> {
        let mut is_playing = self.is_playing();
        let Test { watch, injected, rebalances, .. } = &mut self.test;
        for name in rebalances.groups().iter().filter(|name| question.includes(name)) {
            is_playing |= !rebalances.end_if_over(name, &self.broker.group(name)?);
        }
        let reports_all = self.play.as_ref().is_some_and(|play| play.reports_all(question));
        let mut verdict = watch.verdict(
            &mut self.broker,
            Circumstances { injected, is_playing, reports_all, time },
            question,
        )?;
        let is_ahead = verdict
            .findings
            .iter()
            .any(|one| matches!(one.kind, Kind::NeverProcessed | Kind::CommittedEarly));
        verdict.finished &= !(self.play.is_some() && is_ahead && watch.ledger().idle_ms() < AFTERMATH_MS);
        Ok(verdict)
    }

    /// While the server is down, a node with a stopped clock answers test mode itself. Another one replaces it afterwards.
    fn crash(&mut self, down: Duration) -> Result<(), Error> {
        self.node_ended.send_replace(());
        self.test.down_until = None;
        self.test.watch.ledger().note_new_coordinator("a crash of the server");
        self.broker.restart()?;
        self.announce_brokers();
        if !down.is_zero() {
            self.broker.stop_clock();
            self.test.down_until = Some(Instant::now() + down);
        }
        Ok(())
    }

    fn second_broker_id(&self) -> i32 {
        self.broker.node.settings().node_id.checked_add(1).unwrap_or(0)
    }

    fn announce_brokers(&mut self) {
        let listener = &self.broker.node.settings().listeners[0];
        if let (Some(_), Some(first)) = (self.test.coordinator, &listener.advertised) {
            let addresses =
                vec![(listener.name.clone(), Endpoint { port: self.second_port, ..first.clone() })];
            let second = OtherBroker { id: self.second_broker_id(), addresses };
            let now = self.broker.now();
            self.broker.node.notify(now, milepost_node::ClusterEvent::OtherBrokers(vec![second]));
        }
    }
}
