//! The procedure of a change, with a system that fails or is stopped at any call.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use milepost_client::Stop;
use milepost_kafka_admin::plan::Unchanged;
use milepost_kafka_admin::plan::reset::Metadata;
use milepost_kafka_admin::snapshot::Store;
use milepost_positions::{
    Activity, Adapter, Address, Effort, Lane, Listing, Place, Plan, Position, Problem, Reader, Side, Step,
    Target, Undo,
};

use super::{Approval, Options, Outcome, Prepared, Request, Reset, plan};
use crate::environment::Environment;
use crate::log::{Kind, Log, Operation, Origin, State};
use crate::select::Selection;
use crate::{Code, Error, Notes, Remark, Remedy, Reporter, Session};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Refusal,
    /// The call takes effect, but its answer is lost.
    Timeout,
    /// A signal arrives during the call.
    Signal,
    /// The program ends right after the call.
    Kill,
}

const FAULTS: [Fault; 4] = [Fault::Refusal, Fault::Timeout, Fault::Signal, Fault::Kill];

#[derive(Default)]
struct World {
    positions: BTreeMap<String, u64>,
    /// Each with the reader for which it was made.
    keepers: BTreeMap<String, String>,
    calls: Vec<&'static str>,
    /// Why the system cannot tell whether a program reads.
    why_activity_unknown: Option<String>,
    /// With the index of its call.
    fault: Option<(usize, Fault)>,
    /// The readers that were written before their operation and snapshot were on the disk.
    unsaved: BTreeSet<String>,
}

struct Fake {
    address: Address,
    world: Arc<Mutex<World>>,
    store: Store,
    stop: Stop,
}

fn lock(world: &Mutex<World>) -> MutexGuard<'_, World> {
    world.lock().unwrap_or_else(PoisonError::into_inner)
}

fn at(number: u64) -> Position {
    Position::At(Place::new(number.to_string(), Side::Before, [number]))
}

impl Fake {
    fn call<T>(&self, name: &'static str, effect: impl FnOnce(&mut World) -> T) -> Result<T, Problem> {
        let mut world = lock(&self.world);
        let fault = world.fault.filter(|(index, _)| *index == world.calls.len()).map(|(_, fault)| fault);
        world.calls.push(name);
        if fault == Some(Fault::Refusal) {
            return Err(Problem::other("refused"));
        }
        let result = effect(&mut world);
        match fault {
            Some(Fault::Timeout) => return Err(Problem::unreachable("no answer")),
            Some(Fault::Kill) => resume_unwind(Box::new(Fault::Kill)),
            Some(Fault::Signal) => self.stop.set(),
            Some(Fault::Refusal) | None => {}
        }
        Ok(result)
    }
}

impl Adapter for Fake {
    fn read(&mut self, _: Effort) -> Result<Listing, Problem> {
        self.call("read", |world| {
            let readers = world.positions.iter().map(|(name, position)| Reader {
                activity: world.why_activity_unknown.clone().map_or(Activity::Idle, Activity::Unknown),
                lanes: vec![Lane::new("S", at(*position))],
                ..Reader::absent(&self.address.with_path(["S", name]))
            });
            Listing::new(
                "nats",
                &self.address,
                readers.filter(|reader| reader.address.is_within(&self.address)).collect(),
            )
        })
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let to = match target {
            Target::Place(text) => at(text.parse().unwrap()),
            Target::Saved(saved) => saved.lanes[0].position.clone(),
            other => panic!("{other:?}"),
        };
        let keeper = to.compare(&reader.lanes[0].position).unwrap().is_gt().then(|| "disk".to_owned());
        let step = Step::new("S", &reader.lanes[0].position, to, None);
        self.call("plan", |_| Plan { keeper, ..Plan::new(vec![step], Undo::Exact) })
    }

    fn keep(&mut self, _: &Reader, _: &Plan, name: &str) -> Result<(), Problem> {
        self.call("keep", |world| drop(world.keepers.insert(name.to_owned(), self.address.name().to_owned())))
    }

    fn apply(&mut self, _: &Reader, _: &Target, plan: &Plan) -> Result<(), Problem> {
        let last = Log::read_folder(&self.store, None).ok().and_then(|mut log| log.operations.pop());
        let is_saved = last.is_some_and(|operation| {
            operation.origin.is_some()
                && operation.state == State::Started
                && self.store.load(&operation.id).is_ok()
        });
        self.call("apply", |world| {
            let name = self.address.name().to_owned();
            world.unsaved.extend((!is_saved).then(|| name.clone()));
            world.positions.insert(name, plan.steps[0].to.place().unwrap().number().unwrap());
        })
    }

    fn release(&mut self) -> Result<(), Problem> {
        self.call("release", |world| world.keepers.remove(self.address.name()))?
            .map(drop)
            .ok_or(Problem::not_found("no keeper"))
    }
}

/// The readers `a` and `b`, both at 10.
struct Bench {
    folder: tempfile::TempDir,
    world: Arc<Mutex<World>>,
    notes: Arc<Notes>,
    options: Options,
}

fn address(name: &str) -> String {
    format!("nats://fake/S/{name}")
}

fn reset(names: &[&str], target: u64) -> Request {
    reset_of(
        Selection { names: names.iter().map(|name| address(name)).collect(), ..Selection::default() },
        target,
    )
}

fn reset_of(selection: Selection, target: u64) -> Request {
    Request::Reset(Reset {
        selection,
        target: target.to_string(),
        all_topics: true,
        metadata: Metadata::Cleared,
        unchanged: Unchanged::Skipped,
    })
}

fn undo(name: &str) -> Request {
    Request::Undo { name: address(name), event: None }
}

fn apply(prepared: Prepared) -> Result<Outcome, Error> {
    // The id of an operation has milliseconds.
    milepost_client::Clock::default().pause(Duration::from_millis(2), &Default::default());
    prepared.apply(
        Approval { user: Some("ann".to_owned()), origin: Origin::Page, reason: Some("INC-7".to_owned()) },
        &mut drop,
    )
}

impl Bench {
    fn new() -> Self {
        let world =
            World { positions: [("a".to_owned(), 10), ("b".to_owned(), 10)].into(), ..World::default() };
        let options = Options { is_unattended: true, accepted: vec![Code::Keeper], ..Options::default() };
        Self {
            folder: tempfile::tempdir().unwrap(),
            world: Arc::new(Mutex::new(world)),
            notes: Arc::default(),
            options,
        }
    }

    fn session(&self) -> Session {
        let mut session = Session::new(Environment::default(), self.notes.clone());
        session.snapshots = Some(self.folder.path().join("snapshots"));
        let (world, store, stop) = (Arc::clone(&self.world), session.store().unwrap(), session.stop.clone());
        session.adapters = Arc::new(move |address, _| {
            Ok(Box::new(Fake {
                address: address.clone(),
                world: Arc::clone(&world),
                store: store.clone(),
                stop: stop.clone(),
            }))
        });
        session
    }

    fn run(&self, request: Request) -> Result<Outcome, Error> {
        let mut prepared = plan(&self.session(), request, &self.options)?;
        for note in prepared.take_notes() {
            self.notes.note(&note);
        }
        apply(prepared)
    }

    fn succeed(&self, request: Request) {
        let outcome = self.run(request).unwrap();
        assert!(outcome.state == State::Done && outcome.report.errors.is_empty(), "{outcome:?}");
    }

    /// `None` if the fault has killed it.
    fn run_with(&self, request: Request, fault: (usize, Fault)) -> Option<Result<Outcome, Error>> {
        lock(&self.world).calls.clear();
        lock(&self.world).fault = Some(fault);
        let result = catch_unwind(AssertUnwindSafe(|| self.run(request)));
        lock(&self.world).fault = None;
        result.map_err(|panic| assert!(panic.is::<Fault>())).ok()
    }

    fn positions(&self) -> Vec<u64> {
        lock(&self.world).positions.values().copied().collect()
    }

    fn operations(&self) -> Vec<Operation> {
        Log::read(&self.session(), None, |_| true).unwrap().operations
    }
}

#[test]
fn after_a_fault_at_any_step_the_outcome_is_true_and_an_undo_leads_back() {
    let clean = Bench::new();
    clean.succeed(reset(&["a", "b"], 50));
    let calls = lock(&clean.world).calls.clone();
    // The two readers are planned side by side.
    assert!(["read plan read plan", "read read plan plan"].contains(&calls[..4].join(" ").as_str()));
    assert_eq!(calls[4..].join(" "), "read read keep apply read keep apply read");
    let mut seen = Vec::new();
    for fault in (0..calls.len()).flat_map(|index| FAULTS.map(|fault| (index, fault))) {
        let bench = Bench::new();
        let result = bench.run_with(reset(&["a", "b"], 50), fault);
        let (positions, logged) =
            (bench.positions(), bench.operations().pop().map(|operation| operation.state));
        match result {
            None => assert!(
                logged == Some(State::Started) || (logged.is_none() && positions == [10, 10]),
                "{fault:?}"
            ),
            Some(Err(_)) => assert_eq!((&positions[..], logged), (&[10, 10][..], None), "{fault:?}"),
            Some(Ok(Outcome { state, report, .. })) => {
                assert_eq!(logged, Some(state), "{fault:?}");
                assert!(state != State::Done || positions == [50, 50], "{fault:?}");
                assert!(state != State::Unchanged || positions == [10, 10], "{fault:?}");
                let told = (report.errors.is_empty(), report.undo.is_none(), report.finish.is_some());
                assert_eq!(
                    told,
                    (state == State::Done, state == State::Unchanged, state == State::Incomplete),
                    "{fault:?}"
                );
                let is_stopped = matches!(report.errors.last(), Some(Error::Stopped));
                assert_eq!(is_stopped, fault.1 == Fault::Signal && state != State::Done, "{fault:?}");
            }
        }
        seen.push(logged);
        for (name, _) in ["a", "b"].into_iter().zip(positions).filter(|(_, position)| *position != 10) {
            assert!(lock(&bench.world).keepers.values().any(|reader| reader == name), "{fault:?}: no keeper");
            bench.succeed(undo(name));
        }
        assert_eq!(bench.positions(), [10, 10], "{fault:?}");
        assert!(lock(&bench.world).unsaved.is_empty(), "{fault:?}");
    }
    assert!(
        [State::Started, State::Done, State::Incomplete, State::Unchanged]
            .iter()
            .all(|state| seen.contains(&Some(*state)))
    );
}

#[test]
fn an_undo_that_is_repeated_after_a_fault_never_skips_again() {
    for fault in (0..6).flat_map(|index| FAULTS.map(|fault| (index, fault))) {
        let bench = Bench::new();
        bench.succeed(reset(&["a"], 50));
        bench.run_with(undo("a"), fault);
        assert!(lock(&bench.world).calls.len() > fault.0, "{fault:?} has not happened");
        assert!(bench.positions()[0] == 10 || !lock(&bench.world).keepers.is_empty(), "{fault:?}: no keeper");
        let second = bench.run(undo("a"));
        assert_eq!(bench.positions(), [10, 10], "{fault:?}: {second:?}");
        assert!(bench.run(undo("a")).unwrap_err().to_string().contains("skip records again"), "{fault:?}");
    }
}

#[test]
fn only_the_command_that_finishes_a_move_repeats_its_codes() {
    let mut bench = Bench::new();
    bench.options.accepted.push(Code::OtherSource);
    // The call with the index 10 is the write of the second reader.
    let report = bench.run_with(reset(&["a", "b"], 50), (10, Fault::Refusal)).unwrap().unwrap().report;
    assert!(report.finish.unwrap().ends_with(" --accept keeper,other-source --yes"));
    assert!(!report.undo.unwrap().contains("--accept"));
}

#[test]
fn a_position_that_moves_after_the_plan_refuses_it() {
    for is_unattended in [false, true] {
        let bench = Bench::new();
        let prepared = plan(
            &bench.session(),
            reset(&["a", "b"], 50),
            &Options { is_unattended, ..bench.options.clone() },
        )
        .unwrap();
        lock(&bench.world).positions.insert("b".to_owned(), 11);
        assert!(apply(prepared).unwrap_err().to_string().contains("has moved since the plan"));
        assert_eq!((bench.positions(), bench.operations()), (vec![10, 11], Vec::new()));
    }
}

#[test]
fn a_refusal_for_an_unknown_fact_names_its_cause_and_guesses_no_other() {
    let bench = Bench::new();
    lock(&bench.world).why_activity_unknown = Some("it is being created".to_owned());
    let refused = bench.run(reset(&["a"], 50)).unwrap_err().to_string();
    assert!(refused.ends_with("it is being created; remove that cause, and try again"), "{refused}");
}

#[test]
fn without_a_folder_only_a_change_without_a_snapshot_goes_on() {
    let mut bench = Bench::new();
    std::fs::write(bench.folder.path().join("snapshots"), "a file").unwrap();
    assert!(bench.run(reset(&["a"], 50)).unwrap_err().to_string().contains("nothing was changed"));
    bench.options.no_snapshot = true;
    let refused = bench.run(reset(&["a"], 50));
    assert!(matches!(refused, Err(Error::Refused(Remark { remedy: Remedy::Irreversible, .. }))));
    assert_eq!(bench.positions(), [10, 10]);
    bench.options.consent.irreversible = true;
    bench.succeed(reset(&["a"], 50));
    assert_eq!(bench.positions(), [50, 10]);
    assert!(bench.notes.take().concat().contains("this change is not logged"));
}

#[test]
fn a_reader_that_would_skip_is_left_alone_on_request() {
    let mut bench = Bench::new();
    lock(&bench.world).positions.insert("b".to_owned(), 30);
    bench.options.only_back = true;
    bench.succeed(reset(&["a", "b"], 20));
    assert_eq!(bench.positions(), [10, 20]);
}

#[test]
fn the_undos_of_a_replay_take_each_other_back_and_say_so() {
    let mut bench = Bench::new();
    bench.options.accepted.push(Code::RepeatsChange);
    bench.succeed(reset(&["a"], 3));
    for (position, is_repeated) in [(10, false), (3, true), (10, true)] {
        let prepared = plan(&bench.session(), undo("a"), &bench.options).unwrap();
        let warns = prepared.warnings().iter().any(|warning| warning.code == crate::Code::RepeatsChange);
        bench.succeed(undo("a"));
        assert_eq!((bench.positions()[0], warns), (position, is_repeated));
    }
    let log = bench.operations();
    assert!(log.len() == 4 && log.windows(2).all(|pair| pair[1].undoes.as_ref() == Some(&pair[0].id)));
    assert_eq!((log[0].kind, log[0].explanation()), (Kind::Reset, "; reason of ann: INC-7".to_owned()));
}

#[test]
fn a_snapshot_without_an_operation_is_a_move_of_an_earlier_version() {
    let bench = Bench::new();
    bench.succeed(reset(&["a"], 50));
    let forget = || {
        std::fs::remove_file(
            bench.folder.path().join(format!("snapshots/{}.operation", bench.operations().pop().unwrap().id)),
        )
        .unwrap();
    };
    forget();
    bench.succeed(undo("a"));
    forget();
    assert!(bench.run(undo("a")).unwrap_err().to_string().contains("skip records again"));
    assert_eq!(bench.positions(), [10, 10]);
}

#[test]
fn an_operation_of_format_1_is_read_and_a_newer_one_is_reported() {
    let bench = Bench::new();
    let text = r#"{"version":1,"operation":{"id":"undo-g-20260131T120000000Z","time_ms":1769860800000,"user":"ann","origin":"command-line","kind":"undo","reason":"INC-7","snapshot":null,"undoes":"reset-g-20260131T110000000Z","state":"done","subjects":[{"name":"g","address":null,"cluster_id":"c","state":"done","lanes":[{"lane":"orders:0","from":"50","to":"10"}]}]}}"#;
    std::fs::write(bench.folder.path().join("undo-g-20260131T120000000Z.operation"), text).unwrap();
    std::fs::write(
        bench.folder.path().join("undo-g-20260131T130000000Z.operation"),
        r#"{"version":3,"operation":7}"#,
    )
    .unwrap();
    let log = Log::read_folder(&Store::at(bench.folder.path()), None).unwrap();
    assert_eq!(
        serde_json::json!(log.operations),
        serde_json::json!([serde_json::from_str::<serde_json::Value>(text).unwrap()["operation"]])
    );
    assert!(log.unreadable[0].to_string().ends_with("the file has version 3; use a newer milepost"));
}

#[test]
fn filters_move_readers_only_below_an_address_of_the_request() {
    let bench = Bench::new();
    let all = |names: &[&str]| {
        reset_of(
            Selection {
                names: names.iter().map(ToString::to_string).collect(),
                all: true,
                ..Selection::default()
            },
            5,
        )
    };
    let environment = [("MILEPOST_BOOTSTRAP".into(), "nats://fake".into())].into_iter().collect();
    let session = Session { environment, ..bench.session() };
    for names in [&[][..], &["S"]] {
        assert!(
            matches!(plan(&session, all(names), &bench.options), Err(Error::Usage(why)) if why.contains("address"))
        );
    }
    assert!(lock(&bench.world).calls.is_empty());
    bench.succeed(all(&["nats://fake/S"]));
    assert_eq!(bench.positions(), [5, 5]);
}

#[test]
fn an_undo_does_not_skip_what_a_reset_or_an_undo_of_a_restore_has_brought_back() {
    let mut bench = Bench::new();
    bench.options.accepted.push(Code::SkipsRecords);
    let is_refused =
        || bench.run(undo("a")).is_err_and(|error| error.to_string().contains("skip records again"));
    bench.succeed(reset(&["a"], 50));
    bench.succeed(reset(&["a"], 20));
    assert!(is_refused());

    let store = bench.session().store().unwrap();
    let mut at_50 = store.load(&bench.operations()[1].id).unwrap();
    at_50.header.name = "named".to_owned();
    store.save(&at_50).unwrap();
    bench.succeed(Request::Restore { snapshot: "named".to_owned(), names: Vec::new() });
    bench.succeed(undo("a"));
    assert!(is_refused());
    assert_eq!(bench.positions(), [20, 10]);
}

#[test]
fn the_undo_of_a_later_skip_does_not_repeat_an_earlier_one() {
    let bench = Bench::new();
    bench.succeed(reset(&["a"], 30));
    bench.succeed(reset(&["a"], 60));
    let history = crate::recorded::readers::history(
        &bench.session(),
        &[Address::parse(&address("a")).unwrap()],
        None,
        9,
    )
    .unwrap();
    let undo_event = |index: usize| Request::Undo {
        name: address("a"),
        event: history.events[index].id.as_ref().map(|id| id.parse().unwrap()),
    };
    bench.succeed(undo_event(0));
    assert!(bench.run(undo_event(1)).unwrap_err().to_string().contains("leave out --yes"));
    assert_eq!(bench.positions(), [10, 10]);
}

#[test]
fn a_damaged_operation_is_still_the_last_move() {
    let bench = Bench::new();
    bench.succeed(reset(&["a"], 2));
    bench.succeed(reset(&["a"], 5));
    std::fs::write(bench.folder.path().join(format!("snapshots/{}.operation", bench.operations()[1].id)), "")
        .unwrap();
    bench.succeed(undo("a"));
    assert_eq!(bench.positions(), [2, 10]);
}
