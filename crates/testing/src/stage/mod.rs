//! Everything of one server but its sockets: the node, the faults and the observations.

mod inject;
pub(crate) mod traffic;

use std::time::{Duration, Instant};

use milepost_broker::config::Endpoint;
use milepost_broker::node::OtherBroker;
use tokio::sync::watch;

use crate::broker::Broker;
use crate::command::Processed;
use crate::faults::armed::Armed;
use crate::faults::rebalance::Rebalances;
use crate::verdict::judge::Faults;
use crate::watch::Watch;
use crate::{Error, Injected, Question, Verdict};

/// How often commits are read and the size of the data is checked, if no command does it.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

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
    test: Test,
}

impl Stage {
    pub(crate) fn new(broker: Broker, second_port: u16) -> Self {
        let next_upkeep = Instant::now() + UPKEEP_INTERVAL;
        Self { broker, node_ended: watch::Sender::new(()), second_port, next_upkeep, test: Test::default() }
    }

    pub(crate) fn is_down(&self) -> bool {
        self.test.down_until.is_some()
    }

    /// Takes a step, and returns the time until the next one.
    pub(crate) fn step(&mut self) -> Result<Duration, Error> {
        let now = Instant::now();
        match self.test.down_until {
            Some(until) if now < until => return Ok(until - now),
            Some(_) => self.crash(Duration::ZERO)?,
            None => {}
        }
        if self.next_upkeep <= now {
            self.next_upkeep = now + UPKEEP_INTERVAL;
            self.broker.limit_memory();
            self.test.watch.catch_up(&mut self.broker);
        }
        if self.broker.step() {
            return Ok(Duration::ZERO);
        }
        Ok(self.broker.idle_time().unwrap_or(Duration::MAX).min(self.next_upkeep - now))
    }

    pub(crate) fn reset(&mut self) -> Result<(), Error> {
        self.node_ended.send_replace(());
        self.test = Test::default();
        self.broker.reset()
    }

    pub(crate) fn note_processed(&mut self, reports: &[Processed]) -> Result<(), Error> {
        self.test.watch.note_processed(&mut self.broker, reports)
    }

    pub(crate) fn verdict(&mut self, question: &Question) -> Result<Verdict, Error> {
        let Test { watch, injected, rebalances, .. } = &mut self.test;
        let mut rebalancing = 0;
        for name in rebalances.groups().iter().filter(|name| question.includes(name)) {
            rebalancing += usize::from(!rebalances.end_if_over(name, &self.broker.group(name)?));
        }
        watch.verdict(&mut self.broker, Faults { injected, rebalancing }, question)
    }

    /// While the server is down, a node with a stopped clock answers test mode itself. Another one replaces it afterwards.
    fn crash(&mut self, down: Duration) -> Result<(), Error> {
        self.node_ended.send_replace(());
        self.test.down_until = None;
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
            self.broker.node.set_other_brokers(vec![second]);
        }
    }
}
