//! A server with the default rules for offsets, on a disk that loses power or in a store far away.

use std::sync::Arc;
use std::time::Duration;

use milepost_engine::{LocalEngine, LocalSettings, SimulatedFileSystem};
use milepost_log::read_covered;
use milepost_model::{Instant, Now, Timestamp};
use milepost_shared_store::{SimulatedStore, Slots, StoreFaults};
use milepost_wire::{ErrorCode, Request};

use crate::bugs::PlantedBug;
use crate::check::{Checked, Violation};
use crate::cluster::Cluster;
use crate::counts::Counts;
use crate::link::{Answer, Link, failed};
use crate::rng::Rng;
use crate::servers::Servers;
use crate::storage::Storage;
use crate::world::{CALM_STEPS_MAX, START_MS, World};

pub(super) const DAY_MS: u64 = 86_400_000;
/// The steps in which a server does what has become due.
const SETTLING_STEPS: u64 = 40;

pub(super) struct Server {
    pub(super) now: Now,
    servers: Servers,
    storage: Storage,
    /// The other servers, if the data is in a store.
    cluster: Option<Cluster>,
    running: Option<Link>,
    dice: Rng,
    starts: u32,
}

impl Server {
    pub(super) fn new(seed: u64, bug: Option<PlantedBug>) -> Checked<Self> {
        let mut dice = Rng::new(seed, "settings");
        let mut servers = Servers::choose_with(seed, &mut dice, DAY_MS, &[])?;
        if let Some(bug) = bug {
            servers.plant(bug);
        }
        let (storage, cluster) = if dice.chance(2) {
            (Storage::Disk(SimulatedFileSystem::new(seed)), None)
        } else {
            let faults = StoreFaults { request_time: Duration::from_millis(5), ..StoreFaults::default() };
            let store = SimulatedStore::with_capacity(seed, faults, Slots::OBJECT_STORAGE);
            (Storage::Store(store.clone()), Some(Cluster::new(seed, store, bug)))
        };
        let now = Now { monotonic: Instant(0), wall: Timestamp(START_MS) };
        Ok(Self { now, servers, storage, cluster, running: None, dice, starts: 0 })
    }

    /// Kills the server if it runs. It starts again after a loss of power, or another one takes over.
    pub(super) fn replace(&mut self) -> Checked {
        self.running = None;
        self.starts += 1;
        self.pass_ms(1000);
        let engine = match (&self.storage, &mut self.cluster) {
            (Storage::Disk(disk), _) => {
                disk.crash(self.dice.next());
                let settings = LocalSettings { read_covered: Some(read_covered), ..LocalSettings::small() };
                LocalEngine::open(Arc::new(disk.clone()), settings).map_err(failed("no engine"))?
            }
            (Storage::Store(_), cluster) => {
                cluster.as_mut().expect("a store has a cluster").take_over(&mut Counts::default())?
            }
        };
        let (node, _) = self.servers.start(engine, self.starts, self.now).map_err(failed("no node"))?;
        self.running = Some(Link::new(node));
        Ok(())
    }

    fn pass_ms(&mut self, ms: u64) {
        self.now =
            Now { monotonic: self.now.monotonic.plus_ms(ms), wall: self.now.wall.plus_ms(ms.cast_signed()) };
        self.storage.pass_ms(ms);
    }

    pub(super) fn pass_days(&mut self, days: u64) -> Checked {
        self.work(SETTLING_STEPS)?;
        for _ in 0..days {
            self.pass_ms(DAY_MS);
            self.work(SETTLING_STEPS)?;
        }
        Ok(())
    }

    /// Takes up to this many steps. Returns the answer to the last request if it comes meanwhile.
    pub(super) fn work(&mut self, steps: u64) -> Checked<Option<Answer>> {
        for _ in 0..steps {
            self.pass_ms(self.storage.timeout_ms());
            if let Some(answer) = self.running.as_mut().expect("the server was started").step(self.now)? {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }

    pub(super) fn send<'a>(&mut self, version: i16, request: &impl Request<'a>) -> Checked {
        self.running.as_mut().expect("the server was started").send(version, request)
    }

    /// Sends a request until it succeeds, as long as a client would try again. `code_of` finds the result.
    pub(super) fn ask<'a>(
        &mut self,
        version: i16,
        request: &impl Request<'a>,
        code_of: impl Fn(&Answer) -> Checked<ErrorCode>,
    ) -> Checked<Answer> {
        for _ in 0..CALM_STEPS_MAX {
            self.send(version, request)?;
            let Some(answer) = self.work(CALM_STEPS_MAX as u64)? else { break };
            let code = code_of(&answer)?;
            let is_passing = matches!(code, ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower);
            if code == ErrorCode::None {
                return Ok(answer);
            } else if !is_passing && !World::is_coordinator_trouble(code) {
                return Err(Violation::new(format!("a request is refused: {code}")));
            }
        }
        Err(Violation::new("a request is not answered".to_owned()))
    }
}
