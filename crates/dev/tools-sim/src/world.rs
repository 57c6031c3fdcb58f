//! Plays one seed. In each virtual second the node acts, then every story, and then the tools that are due.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use milepost_cli::hosted::PlantedBug;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tempfile::TempDir;

use crate::case::Report;
use crate::cluster::{Broker, Connection, Port};
use crate::oracle::alerts::{self, Alert};
use crate::scheduler::Scheduler;
use crate::setup::{COMPACTION_LAG_MS, Setup};
use crate::stories::{GROUPS_PER_SEED, Story};
use crate::time::{MINUTE, SECOND, Time};
use crate::{watcher, webhook};

/// A story that has not ended by then waits for a command that never ends.
const SEED_MS_MAX: i64 = 360 * MINUTE;
/// A thread of the tools that is silent for this much real time waits for something that is not simulated.
const SILENCE_MAX: Timespec = Timespec { tv_sec: 120, tv_nsec: 0 };
/// Tools that send this many requests without a sleep are in an endless loop.
const TURN_REQUESTS_MAX: usize = 100_000;

/// What the stories of a seed share.
pub(crate) struct World {
    pub(crate) setup: Setup,
    pub(crate) broker: Rc<Broker>,
    pub(crate) address: SocketAddr,
    pub(crate) scheduler: Arc<Scheduler>,
    /// What the webhook has received. A story removes the alerts that it has judged.
    pub(crate) alerts: RefCell<Vec<Alert>>,
    folder: TempDir,
}

impl World {
    pub(crate) fn now_ms(&self) -> i64 {
        self.broker.time.now_ms()
    }

    /// The path of a file or folder that lasts as long as the seed.
    pub(crate) fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// The alerts about a group.
    pub(crate) fn alerts_about(&self, group: &str) -> Vec<Alert> {
        self.alerts.borrow().iter().filter(|alert| alert.reader == group).cloned().collect()
    }
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("the system has a free port");
    let address = listener.local_addr().expect("the socket is bound");
    (listener, address)
}

/// Returns a report for each story, and one for the cluster.
pub(crate) fn play(seed: u64, bug: Option<PlantedBug>, stories: &[Story]) -> Vec<Report> {
    let setup = Setup::draw(seed, bug);
    let time = Time::default();
    let (listener, address) = listen();
    let broker = Rc::new(Broker::new(setup.cluster, address, time.clone()));
    broker.start();
    let mut admin = Connection::open(&broker, "admin");
    admin.grant_rights_to_tools(setup.cluster);
    admin.compact_offsets_early();
    let mut port = Port::new(listener, Rc::clone(&broker), setup.cluster);

    // The tools sync their files, which takes no time in memory.
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let folder = folder.expect("the system has a temporary folder");
    let scheduler = Scheduler::new(time.clone());
    let world = Rc::new(World { setup, broker, address, scheduler, alerts: RefCell::default(), folder });
    let (webhook, webhook_address) = listen();
    let watcher = watcher::spawn(&world, webhook_address);

    let mut scripts: Vec<_> = stories.iter().map(|story| Box::pin(story.play(Rc::clone(&world)))).collect();
    let mut reports = Vec::new();
    while !scripts.is_empty() {
        assert!(world.now_ms() < SEED_MS_MAX, "a story does not end");
        assert!(!watcher.is_finished(), "the watcher has ended");
        let next_second_ms = world.now_ms() + SECOND;

        step_broker(&world, &mut port);
        // Applications and operators wait for a broker that is down.
        if world.broker.is_up() {
            scripts.retain_mut(|script| {
                match script.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    Poll::Pending => true,
                    Poll::Ready(report) => {
                        reports.push(report);
                        false
                    }
                }
            });
        }
        while port.send_late_answer() || world.scheduler.wake_next(next_second_ms) {
            serve_turn(&world, &mut port, &webhook);
        }
        time.advance_to(next_second_ms);
    }

    let has_lasted = stories.len() == GROUPS_PER_SEED && world.now_ms() > 4 * COMPACTION_LAG_MS;
    if has_lasted && world.broker.is_up() {
        assert!(Connection::open(&world.broker, "admin").has_compacted_offsets(), "the cleaner has not run");
    }
    drop(port);
    world.scheduler.end_threads();
    watcher.join().expect_err("the watcher ends only by unwinding");
    let unclaimed = world.alerts.take();
    let failures = alerts::judge_unclaimed(&unclaimed, &world.setup, world.now_ms());
    reports.push(Report::new(&world, Vec::new(), &unclaimed, failures));
    reports
}

fn step_broker(world: &World, port: &mut Port) {
    if world.setup.broker_outage.as_ref().is_some_and(|outage| outage.contains(&world.now_ms())) {
        port.close_connections();
        world.broker.kill();
    } else if world.broker.is_up() {
        world.broker.settle();
    } else {
        world.broker.start();
    }
}

/// Answers the requests of the thread that has the turn, until its turn ends.
fn serve_turn(world: &World, port: &mut Port, webhook: &TcpListener) {
    for _ in 0..TURN_REQUESTS_MAX {
        let sources = [world.scheduler.turn_signal(), webhook.as_fd()].into_iter().chain(port.sockets());
        let mut sources: Vec<_> = sources.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        rustix::io::retry_on_intr(|| poll(&mut sources, Some(&SILENCE_MAX))).expect("the sockets are open");
        let ready = sources.iter().position(|source| !source.revents().is_empty());

        match ready.expect("the tools wait only for the node, the webhook and their clock") {
            0 => return world.scheduler.clear_turn_signal(),
            1 => {
                let alerts = webhook::receive(webhook, world.now_ms()).expect("the message is valid");
                world.alerts.borrow_mut().extend(alerts);
            }
            index => {
                let is_waiting = port.serve(index - 2);
                if is_waiting {
                    return;
                }
            }
        }
    }
    panic!("the tools send requests without end");
}
