//! A program that uses what 66985419 added to the public API of the crate `milepost-testing`. It must compile and pass unchanged.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milepost_testing::{
    Error, Finding, Judgement, Kind, Mistake, Options, Question, Report, Run, Scenario, Server, Status,
    Sweep, Verdict,
};

#[test]
fn kinds_mistakes_and_scenarios_keep_their_names() {
    let _ = [Kind::NotOwner, Kind::LeftGroup, Kind::BeganAtEnd, Kind::Rewound, Kind::MemberAway];
    let _ = [Status::Found, Status::NotFound, Status::NotJudged];
    let _: fn(Finding) -> Option<Mistake> = |finding| finding.mistake;
    let _: [fn(Mistake) -> &'static str; 2] = [Mistake::title, Mistake::remedy];
    use Mistake::*;
    let mistakes =
        [OneTooLow, CommitBeforeWork, HighestFinished, StaleRetry, CommitAfterLoss, SlowPoll, StartAtLatest];
    assert_eq!(mistakes.map(Mistake::number), [1u8, 2, 3, 4, 5, 6, 7]);
    for (name, scenario) in [
        ("no-fault", Scenario::NoFault),
        ("slow-record", Scenario::SlowRecord),
        ("refused-commit", Scenario::RefusedCommit),
        ("lost-partition", Scenario::LostPartition),
        ("stall", Scenario::Stall),
        ("expired-offsets", Scenario::ExpiredOffsets),
        ("kill", Scenario::Kill),
    ] {
        assert_eq!((name.parse::<Scenario>().unwrap(), scenario.to_string()), (scenario, name.to_owned()));
    }
}

#[test]
fn a_sweep_reports_a_failed_test() {
    let _: fn(&Server) -> Vec<(&'static str, String)> = Server::variables;
    let _: fn(&Server, &str, u32, Duration) -> Result<(), Error> = Server::delay_reports;
    let _: fn(&Sweep) -> Result<Report, Error> = |sweep| sweep.run_command(|| Command::new("true"));
    let _ = Sweep::default().consumer(|| Command::new("true"));
    let sweep =
        Sweep::new().options(Options::default()).question(Question::default()).scenarios([Scenario::NoFault]);
    let sweep = sweep.jobs(1).repeat_with("again").stop_at(Arc::new(AtomicBool::new(false)));
    let report = sweep.run(|_: &Server| Err("no consumer".into())).unwrap();
    assert_eq!(report.to_string().trim(), report.text.trim());
    let Report { version, passed, mistakes, mut runs, .. } = report;
    assert_eq!((version, passed), (1u32, false));
    for Judgement { mistake, status, detail, .. } in mistakes {
        let _: (Mistake, Status, String) = (mistake, status, detail);
    }
    let Run { scenario, passed, error, obstacle, verdict, repeat, duration_ms, .. } = runs.remove(0);
    let _: (Option<String>, Verdict, String, u64) = (obstacle, verdict, repeat, duration_ms);
    assert_eq!((scenario, passed), (Scenario::NoFault, false));
    assert!(error.unwrap().contains("no consumer"));
}
