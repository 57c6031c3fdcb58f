//! Servers of one process on a simulated store: one owns the journal, and the next takes it over.

use std::io::{Read as _, Write as _};
use std::thread::JoinHandle;
use std::time::Instant;

use milepost_shared_store::{SimulatedStore, StoreFaults};

mod identities;

use super::*;
use crate::messages::Report;

/// Long enough for a busy machine; only a failure waits for it.
const TIMEOUT: Duration = Duration::from_secs(120);

struct World {
    store: SimulatedStore,
    folder: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        let store =
            SimulatedStore::new(1, StoreFaults { request_time: Duration::ZERO, ..StoreFaults::default() });
        Self { store, folder: tempfile::tempdir().unwrap() }
    }

    fn try_join(&self, name: &str, change: impl FnOnce(&mut JoinSettings)) -> Result<Cluster, JoinError> {
        let mut settings = JoinSettings {
            name: name.to_owned(),
            cluster_id: None,
            broker_id: None,
            link_host: "127.0.0.1".to_owned(),
            link_port: 0,
            rack: None,
            format_level_max: 1,
            lacking: Checks::default(),
            failover_time: TIMEOUT,
            advertised_host: "127.0.0.1".to_owned(),
            addresses: Vec::new(),
            cache_folder: tempfile::tempdir_in(&self.folder).unwrap().keep(),
            volumes: VolumeSettings::default(),
        };
        change(&mut settings);
        let store = self.store.clone();
        Cluster::join(Arc::new(move || store.connect()), settings)
    }

    fn join(&self, name: &str) -> Cluster {
        self.try_join(name, |_| {}).unwrap()
    }
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < TIMEOUT, "still waiting: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The thread returns the epoch with which the server took over.
fn wait_for_turn(server: &Cluster) -> JoinHandle<Result<u32, AcquireError>> {
    let server = server.clone();
    std::thread::spawn(move || server.open_engine().map(|engine| engine.journal.epoch()))
}

fn follow(server: &Cluster, owner: &Cluster) -> JoinHandle<Result<u32, AcquireError>> {
    let waiting = wait_for_turn(server);
    wait_until("the link", || owner.view().standbys.iter().any(|standby| standby.member == *server.me()));
    waiting
}

#[test]
fn the_next_server_takes_over_when_the_owner_gives_up_and_not_while_it_opens_the_journal() {
    let world = World::new();
    let [first, second] = ["a", "b"].map(|name| world.join(name));
    let _engine = first.open_engine().unwrap();
    first.0.set_role(Role::TakingOver);
    let waiting = follow(&second, &first);
    assert_eq!(second.view().owner, None);
    first.0.set_role(Role::Owner);
    wait_until("the second server knows the owner", || second.view().owner.is_some());
    assert!(!waiting.is_finished());
    first.0.set_role(Role::Waiting);
    assert_eq!(waiting.join().unwrap().unwrap(), 2);
    let view = second.view();
    assert_eq!((view.owner, view.lost, view.cause), (None, Some(first.me().run), Cause::Failure));
}

#[test]
fn the_named_successor_takes_over_and_all_others_follow_it() {
    let world = World::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| world.join(name));
    let _engine = a.open_engine().unwrap();
    let [_, successor] = [&b, &c].map(|server| follow(server, &a));
    assert!(a.view().standbys.iter().all(|standby| !standby.reaches_store));
    a.begin_probe(a.probe_bytes());
    wait_until("the tests of the store", || a.view().standbys.iter().all(|standby| standby.reaches_store));
    a.hand_over(c.me());
    assert_eq!(a.view().destination(), Some(c.me()), "handshakes begin at once");
    assert_eq!(a.0.state().beat(a.me()).end, Some((1, 1)));
    wait_for_turn(&a);
    assert_eq!(successor.join().unwrap().unwrap(), 2);
    assert_eq!((c.view().cause, c.view().predecessor.as_deref()), (Cause::HandOver, Some("a")));
    wait_until("the new links", || {
        [&a, &b].iter().all(|server| server.view().owner.as_ref() == Some(c.me()))
    });
    assert_eq!(b.view().lost, None, "its forwarded connections stay");
}

#[test]
fn a_successor_asks_the_store_if_the_told_end_is_sealed() {
    let world = World::new();
    let [a, b] = ["a", "b"].map(|name| world.join(name));
    let _first = a.open_engine().unwrap();
    let old = a.0.state().progress.clone();
    let _second = a.open_engine().unwrap();
    a.0.state().progress = old;
    let successor = follow(&b, &a);
    a.hand_over(b.me());
    assert_eq!(successor.join().unwrap().unwrap(), 3);
}

/// A server that takes only the steps that a test reports.
struct Hanging;

impl Server for Hanging {
    fn wake(&self) {}

    fn serve(&self, _: Client, _: Channel) {}
}

#[test]
fn a_server_whose_event_loop_hangs_neither_keeps_nor_takes_the_journal() {
    let world = World::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| world.join(name));
    let _engine = a.open_engine().unwrap();
    let healthy = follow(&c, &a);
    let hang = |server: &Cluster| {
        server.attach(Hanging);
        (0..9).for_each(|_| watchdog::call(&server.0));
    };
    hang(&b);
    wait_for_turn(&b);
    wait_until("both links", || a.0.state().links.len() == 2);
    assert_eq!(a.view().standbys.len(), 1);
    hang(&a);
    wait_until("the takeover", || healthy.is_finished());
    assert_eq!((healthy.join().unwrap().unwrap(), c.view().cause), (2, Cause::Failure));
    b.note_step();
    watchdog::call(&b.0);
    wait_until("the standby is back", || c.view().standbys.len() == 1);
}

#[test]
fn a_slow_link_hears_of_a_hand_over_that_is_complete() {
    let world = World::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| world.join(name));
    let _engine = a.open_engine().unwrap();
    follow(&c, &a);
    let (mut slow, _) = watch::open(&b.0, a.me(), &Hello::Watch(b.me().clone())).unwrap();
    a.hand_over(c.me());
    wait_for_turn(&a);
    wait_until("the new owner", || a.view().owner.is_some());
    slow.send(&Report { is_warm: true, ..Report::default() }).unwrap();
    assert!(slow.receive::<messages::Beat>().unwrap().is_handing_over);
    let (_, first) = watch::open(&b.0, a.me(), &Hello::Watch(b.me().clone())).unwrap();
    assert!(!first.is_handing_over, "a new link waits for the next takeover of this server");
}

#[test]
fn warm_servers_come_first_then_the_ids_after_the_owner_and_none_that_leaves() {
    let me = World::new().join("a").me().clone();
    let member = |id: i32| Member { id, name: id.to_string(), ..me.clone() };
    let mut state = State::default();
    for (link, id) in (0..).zip([1, 4, 9, 5, 2]) {
        state.note_report(
            link,
            &member(id),
            Report { is_warm: id != 4, is_leaving: id == 5, ..Report::default() },
        );
    }
    assert_eq!(state.line(&member(3)), [9, 1, 2, 4].map(member));
}

#[test]
fn a_stranger_is_not_linked() {
    let world = World::new();
    let server = world.join("a");
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", server.me().link.port)).unwrap();
    stream.write_all(b"\0\0\0\x05\"Ask\"").unwrap();
    assert_eq!(stream.read(&mut [0; 8]).unwrap_or(0), 0, "the server closes the link");
    let of_other_store = World::new().join("b");
    assert_ne!(of_other_store.store_fingerprint(), server.store_fingerprint());
    assert_eq!(world.join("c").store_fingerprint(), server.store_fingerprint());
    assert!(watch::open(&of_other_store.0, server.me(), &Hello::Ask).is_err());
    assert!(watch::open(&world.join("b").0, server.me(), &Hello::Ask).is_ok());
}

#[test]
fn a_second_process_with_a_name_is_refused_or_ends() {
    let world = World::new();
    let [owner, standby, early_twin] = ["a", "b", "b"].map(|name| world.join(name));
    let _engine = owner.open_engine().unwrap();
    follow(&standby, &owner);
    for taken in ["a", "b"] {
        let refused = world.try_join(taken, |_| {}).err().unwrap();
        assert!(matches!(&refused, JoinError::NameTaken { name, .. } if name == taken), "{refused}");
    }
    wait_for_turn(&early_twin);
    wait_until("the later link is told to end", || early_twin.view().expulsion.is_some());
    assert_eq!((standby.view().expulsion, owner.view().standbys.len()), (None, 1));
}

#[test]
fn a_server_that_is_too_old_is_refused_or_ends() {
    let world = World::new();
    let [owner, old] = ["a", "b"].map(|name| world.join(name));
    let _engine = owner.open_engine().unwrap();
    follow(&old, &owner);
    owner.set_format_level(2);
    assert_eq!(owner.view().standbys, []);
    wait_until("it is told to end", || old.view().expulsion.is_some());
    assert!(matches!(world.try_join("c", |_| {}), Err(JoinError::FormatLevel { level: 2, max: 1 })));
}

#[test]
fn a_server_that_lacks_a_check_of_the_owner_is_refused_or_ends_and_another_takes_over() {
    let authorizer = Checks { authorizer: true, logins: false };
    for (checks, words) in [
        (authorizer, "no authorizer"),
        (Checks { authorizer: false, logins: true }, "requires authentication"),
    ] {
        let world = World::new();
        let join_without = |name| world.try_join(name, |settings| settings.lacking = checks);
        let (owner, open, good) = (world.join("a"), join_without("b").unwrap(), world.join("c"));
        let _engine = owner.open_engine().unwrap();
        let [never, next] = [&open, &good].map(|server| follow(server, &owner));
        owner.require(checks);
        assert_eq!(owner.0.state().line(owner.me()), [good.me().clone()]);
        wait_until("it is told to end", || open.view().expulsion.is_some_and(|why| why.contains(words)));
        assert!(matches!(join_without("d"), Err(JoinError::Unprotected(_))));
        owner.hand_over(good.me());
        assert_eq!(next.join().unwrap().unwrap(), 2);
        assert!(!never.is_finished());
    }
}

#[test]
fn servers_on_one_machine_may_share_the_folder_for_copies() {
    let world = World::new();
    let shared = |settings: &mut JoinSettings| settings.cache_folder = world.folder.path().join("shared");
    let [first, second] = ["a", "b"].map(|name| world.try_join(name, shared).unwrap());
    let mut engine = first.open_engine().unwrap();
    follow(&second, &first);
    let name = milepost_engine::FileName { directory: "t-0".into(), name: "0.log".into() };
    let file = engine.segments.create(&name).unwrap();
    engine.segments.write(file, 0, b"x").unwrap();
}

#[test]
fn the_data_folder_of_a_server_without_a_cluster_stays_as_it_is() {
    let world = World::new();
    let with_data = |settings: &mut JoinSettings| {
        drop(LocalEngine::open_folder(&settings.cache_folder, Default::default()).unwrap());
    };
    let refused = world.try_join("a", with_data).err().unwrap();
    assert!(matches!(refused, JoinError::DataFolder(_)), "{refused}");
    assert_eq!(world.store.requests(), 0);
}

/// Nobody listens at this address, as behind a firewall that rejects connections. macOS would not answer at
/// 127.0.0.2.
fn unreachable(settings: &mut JoinSettings) {
    settings.advertised_host = "::1".to_owned();
}

#[test]
fn an_idle_owner_that_cannot_be_reached_keeps_the_journal_while_it_answers_through_the_store() {
    let world = World::new();
    let owner = world.try_join("a", unreachable).unwrap();
    let _engine = owner.open_engine().unwrap();
    let waiting = wait_for_turn(&world.join("b"));
    let mut probes = std::collections::BTreeSet::new();
    wait_until("three probes", || {
        probes.extend(world.store.objects().into_iter().filter(|(key, _)| key.as_str().contains("knock")));
        probes.len() >= 3 || waiting.is_finished()
    });
    assert!(!waiting.is_finished());
}

#[test]
fn an_owner_that_was_never_reached_is_replaced_after_one_unanswered_probe() {
    let world = World::new();
    let owner = world.try_join("a", unreachable).unwrap();
    let _engine = owner.open_engine().unwrap();
    owner.0.set_role(Role::Waiting);
    let next = world.try_join("b", |settings| settings.failover_time = Duration::from_millis(100)).unwrap();
    assert_eq!(next.open_engine().unwrap().journal.epoch(), 2);
}
