//! The real node on a disk in memory, and the connections of the models, which need no socket.

use std::cell::{Cell, RefCell, RefMut};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fastrand::Rng;
use milepost_config::random::Random;
use milepost_config::{BrokerSettings, Loader, log_settings};
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_node::{Admission, ConnectionId, Node, Principal, Session};
use milepost_wire::{ErrorCode, Request, Response, decode_response, encode_request};

use super::LENGTH_BYTES;
use crate::setup::{ClusterKind, OFFSETS_PARTITIONS, OFFSETS_RETENTION_MS};
use crate::time::{MINUTE, Time};

const MODELS_USER: &str = "models";

struct SeededRandom(Rng);

impl Random for SeededRandom {
    fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill(bytes);
    }
}

pub(crate) struct Broker {
    pub(crate) time: Time,
    node: RefCell<Option<Node>>,
    disk: MemoryDisk,
    settings: BrokerSettings,
    starts: Cell<u64>,
    /// The storage has news for the node.
    is_woken: Arc<AtomicBool>,
}

fn settings(cluster: ClusterKind, address: SocketAddr) -> BrokerSettings {
    let mut loader = Loader::default();
    let mut set = |setting: &str| loader.flag(setting).expect("the setting exists");
    set(&format!("advertised.listeners={address}"));
    set(&format!("offsets.retention.minutes={}", OFFSETS_RETENTION_MS / MINUTE));
    set(&format!("milepost.history.enable={}", cluster == ClusterKind::Milepost));
    set("milepost.init.offsets.enable=false");
    set("offsets.retention.check.interval.ms=10000");
    set(&format!("offsets.topic.num.partitions={OFFSETS_PARTITIONS}"));
    set("log.retention.check.interval.ms=30000");
    set("transaction.state.log.num.partitions=1");
    set("transaction.max.timeout.ms=7200000");
    set("auto.create.topics.enable=false");
    if cluster.is_restricted() {
        set("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        set(&format!("super.users=User:{MODELS_USER}"));
    }
    loader.finish().expect("the settings fit together")
}

impl Broker {
    pub(crate) fn new(cluster: ClusterKind, address: SocketAddr, time: Time) -> Self {
        Self {
            time,
            node: RefCell::new(None),
            disk: MemoryDisk::without_crashes(),
            settings: settings(cluster, address),
            starts: Cell::new(0),
            is_woken: Arc::default(),
        }
    }

    pub(crate) fn start(&self) {
        self.starts.set(self.starts.get() + 1);
        let random = Box::new(SeededRandom(Rng::with_seed(self.starts.get())));
        let mut node = Node::new(self.settings.clone(), log_settings(&self.settings), random);
        let is_woken = Arc::clone(&self.is_woken);
        node.set_waker(Arc::new(move || is_woken.store(true, Ordering::Relaxed)));

        let engine = MemoryEngine::open(&self.disk).expect("no other node has the disk");
        node.acquire(engine, self.time.now()).expect("the node recovers its data");
        self.node.replace(Some(node));
        self.settle();
    }

    pub(crate) fn kill(&self) {
        self.node.replace(None);
    }

    pub(crate) fn is_up(&self) -> bool {
        self.node.borrow().is_some()
    }

    /// Lets the node do all that it can do without time passing.
    pub(crate) fn settle(&self) {
        let mut node = self.node();
        let now = self.time.now();
        while node.step_inline(now) || self.is_woken.swap(false, Ordering::Relaxed) {}
        // Each connection looks for its own output.
        node.take_with_output();
    }

    pub(super) fn node(&self) -> RefMut<'_, Node> {
        RefMut::map(self.node.borrow_mut(), |node| node.as_mut().expect("the broker is up"))
    }

    pub(super) fn connect(&self, user: &str) -> ConnectionId {
        let host = "/127.0.0.1".to_owned();
        self.node().connect(Session { principal: Principal::user(user), host, ..Session::default() })
    }

    /// Hands a request to the node, which answers it unless the answer needs time or another client.
    pub(super) fn admit(&self, id: ConnectionId, frame: &[u8]) {
        let admission = self.node().admit(self.time.now(), id, frame);
        assert_eq!(admission, Admission::Admitted);
        if self.node().owes_answers(id) {
            self.settle();
        }
    }
}

pub(crate) struct Answer {
    frame: Vec<u8>,
    version: i16,
}

impl Answer {
    pub(crate) fn read<'a, R: Response<'a>>(&'a self) -> R {
        decode_response(&self.frame[LENGTH_BYTES..], self.version).expect("the node's answer is valid").1
    }

    /// Reads the answer to a request that has no reason to fail.
    pub(crate) fn expect_success<'a, R: Response<'a>>(&'a self) -> R {
        let response: R = self.read();
        response.for_each_error(&mut |code| assert_eq!(code, ErrorCode::None, "{} has failed", R::API));
        response
    }
}

/// The connection of a model, with one request at a time. It connects again after a restart of the broker.
pub(crate) struct Connection {
    pub(crate) broker: Rc<Broker>,
    client_id: String,
    id: ConnectionId,
    broker_start: u64,
    last_version: i16,
}

impl Connection {
    pub(crate) fn open(broker: &Rc<Broker>, client_id: &str) -> Self {
        Self {
            broker: Rc::clone(broker),
            client_id: client_id.to_owned(),
            id: broker.connect(MODELS_USER),
            broker_start: broker.starts.get(),
            last_version: 0,
        }
    }

    /// Whether the broker has restarted since the last request.
    pub(crate) fn is_broken(&self) -> bool {
        self.broker_start != self.broker.starts.get()
    }

    pub(crate) fn send<'a>(&mut self, version: i16, request: &impl Request<'a>) {
        if self.is_broken() {
            *self = Self::open(&self.broker, &self.client_id);
        }
        let mut frame = Vec::with_capacity(512);
        encode_request(&mut frame, request, version, 0, Some(&self.client_id)).expect("the request is valid");
        self.last_version = version;
        self.broker.admit(self.id, &frame[LENGTH_BYTES..]);
    }

    pub(crate) fn receive(&mut self) -> Option<Answer> {
        let mut frame = Vec::new();
        self.broker.node().take_output(self.id, &mut frame);
        if frame.is_empty() {
            return None;
        }
        Some(Answer { frame, version: self.last_version })
    }

    pub(crate) fn ask<'a, R: Request<'a>>(&mut self, version: i16, request: &R) -> Answer {
        self.send(version, request);
        self.receive().unwrap_or_else(|| panic!("the node has not answered {} at once", R::API))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.broker.is_up() && !self.is_broken() {
            self.broker.node().disconnect(self.id);
        }
    }
}
