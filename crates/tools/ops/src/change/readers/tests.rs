//! The round trips of a move of many readers, counted without a clock.

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use milepost_positions::{
    Activity, Adapter, Address, Effort, Lane, Listing, Place, Plan, Position, Problem, Reader, Side, Step,
    Target, Undo,
};

use super::{Choice, READERS_AT_ONCE, ReaderChange};
use crate::change::Options;
use crate::change::steps::Steps as _;
use crate::environment::Environment;
use crate::log::State;
use crate::pipeline::Pipeline;
use crate::{Notes, Session};

/// The first reader, and two whole batches.
const READERS: usize = 1 + 2 * READERS_AT_ONCE;

#[derive(Default)]
struct Calls {
    /// The readers that are at their target.
    moved: BTreeSet<usize>,
    /// The calls for other readers than the first.
    arrivals: usize,
    in_flight: usize,
    most_in_flight: usize,
}

/// Answers the calls for other readers than the first only when a whole batch of them waits.
#[derive(Default)]
struct Server {
    calls: Mutex<Calls>,
    arrived: Condvar,
    takes_writes_together: bool,
    refused_reader: Option<usize>,
}

impl Server {
    fn wait_for_batch(&self, reader: usize) {
        if reader == 0 {
            return;
        }
        let mut calls = self.calls.lock().unwrap();
        calls.arrivals += 1;
        calls.in_flight += 1;
        calls.most_in_flight = calls.most_in_flight.max(calls.in_flight);
        self.arrived.notify_all();

        let needed = calls.arrivals.next_multiple_of(READERS_AT_ONCE);
        let patience = Duration::from_secs(60);
        let (mut calls, wait) =
            self.arrived.wait_timeout_while(calls, patience, |calls| calls.arrivals < needed).unwrap();
        assert!(!wait.timed_out(), "only {} calls are in flight", calls.in_flight);
        calls.in_flight -= 1;
    }
}

struct Remote {
    address: Address,
    number: usize,
    server: Arc<Server>,
}

fn at(number: u64) -> Position {
    Position::At(Place::new(number.to_string(), Side::Before, [number]))
}

impl Remote {
    fn travel(&self) {
        if self.server.takes_writes_together {
            self.server.wait_for_batch(self.number);
        }
    }
}

impl Adapter for Remote {
    fn read(&mut self, _: Effort) -> Result<Listing, Problem> {
        self.travel();
        let has_moved = self.server.calls.lock().unwrap().moved.contains(&self.number);
        let lanes = vec![Lane::new("S", if has_moved { at(5) } else { at(10) })];
        let reader = Reader { activity: Activity::Idle, lanes, ..Reader::absent(&self.address) };
        Ok(Listing::new("nats", &self.address, vec![reader]))
    }

    fn plan(&mut self, _: &Reader, _: &Target) -> Result<Plan, Problem> {
        self.travel();
        Ok(Plan::new(vec![Step::new("S", &at(10), at(5), None)], Undo::Exact))
    }

    fn apply(&mut self, _: &Reader, _: &Target, _: &Plan) -> Result<(), Problem> {
        self.travel();
        if self.server.refused_reader == Some(self.number) {
            return Err(Problem::other("refused"));
        }
        self.server.calls.lock().unwrap().moved.insert(self.number);
        Ok(())
    }

    fn can_write_beside_others(&self, _: &Plan) -> bool {
        self.server.takes_writes_together
    }
}

/// Rewinds all readers. Returns the calls, and the readers that the change reports as moved.
fn rewind(server: Server) -> (Calls, BTreeSet<usize>) {
    let server = Arc::new(server);
    let folder = tempfile::tempdir().unwrap();
    let mut session = Session::new(Environment::default(), Arc::new(Notes::default()));
    session.snapshots = Some(folder.path().to_owned());
    let shared = Arc::clone(&server);
    session.adapters = Arc::new(move |address, _| {
        let number = address.name().parse().unwrap();
        Ok(Box::new(Remote { address: address.clone(), number, server: Arc::clone(&shared) }))
    });

    let address = |number| Address::parse(&format!("nats://fake/S/{number}")).unwrap();
    let pipeline = Pipeline::with(&session, (0..READERS).map(address).collect()).unwrap();
    let wanted = (0..READERS).map(|number| (address(number), Target::Place("5".to_owned()))).collect();
    let options = Options { is_unattended: true, ..Options::default() };
    let mut change = ReaderChange::plan(&pipeline, &options, wanted, Choice::Named).unwrap();
    change.recheck(false).unwrap();
    change.write(&mut drop);

    let reported = (0..READERS).filter(|number| change.moves[*number].state() == State::Done).collect();
    (std::mem::take(&mut server.calls.lock().unwrap()), reported)
}

#[test]
fn each_step_of_a_batch_of_readers_is_one_round_trip() {
    let (calls, reported) = rewind(Server { takes_writes_together: true, ..Server::default() });
    assert_eq!((calls.moved.len(), reported.len()), (READERS, READERS));
    // Each of the two batches is read, planned, rechecked, written and read back.
    assert_eq!((calls.arrivals / READERS_AT_ONCE, calls.most_in_flight), (2 * 5, READERS_AT_ONCE));
}

#[test]
fn a_refusal_ends_the_write_and_all_that_was_written_is_read_back() {
    let whole_batch = (0..=READERS_AT_ONCE).filter(|number| *number != 3).collect();
    let cases = [(true, 0, BTreeSet::new()), (true, 3, whole_batch), (false, 3, [0, 1, 2].into())];
    for (takes_writes_together, refused, expected) in cases {
        let server = Server { takes_writes_together, refused_reader: Some(refused), ..Server::default() };
        let (calls, reported) = rewind(server);
        assert_eq!((&calls.moved, &reported), (&expected, &expected));
    }
}
