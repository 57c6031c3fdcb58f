//! A program that uses the public API of the crate `milepost-testing`. A change that it does not survive
//! needs a step in the changelog.
#![allow(clippy::all, clippy::pedantic, reason = "the program spells out types and complete matches")]

use std::fmt::Debug;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milepost_testing::{
    Error, Fault, Finding, GroupSummary, Injected, Judgement, Kind, Mistake, Options, Question, Report, Run,
    Scenario, Server, Status, Sweep, Verdict, Write,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn is_shared<T: Debug + Send + Sync + 'static>() {}
fn is_exact<T: Clone + Debug + Eq + Send + Sync>() {}
fn is_default<T: Clone + Debug + Default + Send + Sync>() {}
fn is_copy<T: Copy>() {}
fn is_error<T: std::error::Error + 'static>() {}
fn is_read<T: DeserializeOwned>() {}
fn is_written<T: Serialize>() {}

#[test]
fn types_have_their_traits() {
    is_shared::<Server>();
    is_exact::<(Error, Fault, Finding, GroupSummary, Injected, Kind, Question, Verdict, Write)>();
    is_default::<(Options, Question, Write)>();
    is_copy::<(Kind, Write)>();
    is_error::<Error>();
    is_read::<(Fault, Kind, Question, Write)>();
    is_written::<(Finding, GroupSummary, Injected, Kind, Verdict)>();
}

#[test]
fn findings_have_their_kinds_in_order() {
    let kinds = [
        (Kind::NeverDelivered, "never_delivered"),
        (Kind::NeverProcessed, "never_processed"),
        (Kind::CommittedEarly, "committed_early"),
        (Kind::WentBack, "went_back"),
        (Kind::Unfinished, "unfinished"),
        (Kind::NothingConsumed, "nothing_consumed"),
        (Kind::Incomplete, "incomplete"),
        (Kind::DeliveredAgain, "delivered_again"),
        (Kind::ProcessedTwice, "processed_twice"),
        (Kind::Uncommitted, "uncommitted"),
        (Kind::BeforeStart, "before_start"),
        (Kind::DeletedUnread, "deleted_unread"),
        (Kind::OffsetLost, "offset_lost"),
        (Kind::FaultMissed, "fault_missed"),
        (Kind::SharedClientId, "shared_client_id"),
        (Kind::NoReports, "no_reports"),
        (Kind::MissingOutput, "missing_output"),
    ];
    assert!(kinds.is_sorted());
    for (kind, name) in kinds {
        assert_eq!(serde_json::to_value(kind).unwrap(), name);
    }
}

/// Each fault, and whether it needs a group that exists.
fn faults() -> Vec<(Fault, bool)> {
    let (group, any) = (|| "billing".to_owned(), || None::<String>);
    let (before, after) = (Some(Write::Produce), None::<Write>);
    let faults = [
        Fault::Rebalance { group: group() },
        Fault::RemoveMember { group: group(), member: any() },
        Fault::ExpireGroup { group: group() },
        Fault::RefuseCommits { group: any(), count: 1u32, error: any() },
        Fault::DelayCommits { group: any(), count: 1u32, ms: 1u64 },
        Fault::MoveCoordinator {},
        Fault::LoseAnswer { group: any(), count: 1u32, request: Write::EndTransaction },
        Fault::AdvanceClock { ms: 1u64 },
        Fault::Crash { down_ms: 0u64, before, after, group: any() },
    ];
    let needs_group = |fault: &Fault| match fault {
        Fault::Rebalance { .. } | Fault::RemoveMember { .. } | Fault::ExpireGroup { .. } => true,
        Fault::LoseAnswer { request: Write::Commit | Write::Produce | Write::EndTransaction, .. }
        | Fault::RefuseCommits { .. }
        | Fault::DelayCommits { .. }
        | Fault::MoveCoordinator {}
        | Fault::AdvanceClock { .. }
        | Fault::Crash { .. } => false,
    };
    faults.iter().map(|fault| (fault.clone(), needs_group(fault))).collect()
}

fn reason(error: Error) -> String {
    match error {
        Error::Invalid(why) | Error::Refused(why) | Error::Failed(why) => why,
    }
}

type Place<'a> = (&'a Option<String>, &'a Option<String>, Option<i32>);

fn parts(finding: &Finding) -> (Kind, bool, Place<'_>) {
    let (count, offsets, commits): (u64, &Vec<(i64, i64)>, &Vec<i64>) =
        (finding.count, &finding.offsets, &finding.commits);
    assert!(count == 0 && offsets.is_empty() && commits.is_empty() && !String::is_empty(&finding.text));
    (finding.kind, finding.fails, (&finding.group, &finding.topic, finding.partition))
}

#[test]
fn a_server_takes_faults_and_gives_a_verdict() -> Result<(), Error> {
    let options =
        Options { settings: Vec::<String>::new(), port: 0u16, control_port: 0u16, folder: None::<PathBuf> };
    let server: Server = Server::start_with(options.set("num.partitions", 3))?;
    let (bootstrap, control): (String, String) = (server.bootstrap_servers(), server.control_url());
    assert!(bootstrap.starts_with("127.0.0.1:") && control.starts_with("http://127.0.0.1:"));
    assert!(reason(server.rebalance("billing").unwrap_err()).contains("billing"));
    assert!(reason(server.processed("billing", "orders", 0i32, 0i64).unwrap_err()).contains("orders"));
    let mut injected = Vec::new();
    for (fault, needs_group) in faults() {
        assert_eq!(server.inject(fault.clone()).is_err(), needs_group, "{fault}");
        injected.extend((!needs_group).then(|| fault.to_string()));
    }

    let (allow, forbid) = (vec![Kind::FaultMissed], vec![Kind::NoReports]);
    let question = Question { group: Some("billing".to_owned()), wait_ms: 0u64, allow, forbid };
    let built =
        Question::about("billing").wait(Duration::ZERO).allow(Kind::FaultMissed).forbid(Kind::NoReports);
    assert_eq!(question, built);
    let verdict: Verdict = server.verdict(question)?;
    assert_eq!((verdict.version, verdict.passed, verdict.finished), (1u32, false, false));
    assert_eq!((verdict.to_string(), verdict.omitted_findings), (verdict.text.clone(), 0usize));
    let faults: Vec<(String, usize)> =
        verdict.faults.iter().map(|one| (one.fault.clone(), one.hits)).collect();
    assert_eq!(Vec::from_iter(faults.into_iter().map(|(fault, _)| fault)), injected);
    let has_consumed = |one: &GroupSummary| one.delivered > 0u64 || one.processed > Some(0u64);
    assert!(verdict.groups.iter().all(|one| one.group.as_str() == "billing" && !has_consumed(one)));
    assert!(matches!(parts(&verdict.findings[0]), (Kind::NothingConsumed, true, (_, None, None))));
    server.reset()?;
    assert_eq!(server.verdict(Question::default())?, Server::start()?.verdict(Question::default())?);
    Ok(())
}

#[test]
fn kinds_mistakes_and_scenarios_keep_their_names() {
    let _ = [Kind::NotOwner, Kind::LeftGroup, Kind::BeganAtEnd, Kind::Rewound, Kind::MemberAway];
    let _ = [Kind::BeyondEnd, Kind::Replayed, Kind::UnreportedTopic];
    let _ = [Status::Found, Status::NotFound, Status::NotJudged];
    let _: fn(Finding) -> Option<Mistake> = |finding| finding.mistake;
    let _: [fn(Mistake) -> &'static str; 2] = [Mistake::title, Mistake::remedy];
    use Mistake::*;
    let mistakes =
        [OneTooLow, CommitBeforeWork, HighestFinished, StaleRetry, CommitAfterLoss, SlowPoll, StartAtLatest];
    assert_eq!(mistakes.map(Mistake::number), [1u8, 2, 3, 4, 5, 6, 7]);
    let mistakes = [
        OneTooHigh,
        CommitAtRebalance,
        CommitAtShutdown,
        WrongResume,
        CommitAfterFailure,
        DropsKeptRecords,
        ExpectsNoGaps,
    ];
    assert_eq!(mistakes.map(Mistake::number), [8u8, 9, 10, 11, 12, 13, 14]);
    for (name, scenario) in [
        ("no-fault", Scenario::NoFault),
        ("slow-record", Scenario::SlowRecord),
        ("refused-commit", Scenario::RefusedCommit),
        ("lost-partition", Scenario::LostPartition),
        ("stall", Scenario::Stall),
        ("expired-offsets", Scenario::ExpiredOffsets),
        ("kill", Scenario::Kill),
        ("rebalance", Scenario::Rebalance),
        ("moved-coordinator", Scenario::MovedCoordinator),
        ("shutdown", Scenario::Shutdown),
        ("restart", Scenario::Restart),
        ("failed-record", Scenario::FailedRecord),
        ("second-member", Scenario::SecondMember),
        ("gaps", Scenario::Gaps),
        ("new-leader", Scenario::NewLeader),
        ("truncated-log", Scenario::TruncatedLog),
        ("refused-produce", Scenario::RefusedProduce),
    ] {
        assert_eq!((name.parse::<Scenario>().unwrap(), scenario.to_string()), (scenario, name.to_owned()));
    }
}

#[test]
fn a_sweep_reports_a_failed_test() {
    let _: fn(&Server) -> Vec<(&'static str, String)> = Server::variables;
    let _: fn(&Server, &str, u32, Duration) -> Result<(), Error> = Server::delay_reports;
    let _: fn(&Sweep) -> Result<Report, Error> = |sweep| sweep.run_command(|| Command::new("true"));
    let _: fn(&Server, &str, i32, i64) -> Result<(), Error> = Server::truncate_log;
    let _: fn(&Server) -> Result<bool, Error> = Server::has_had_client;
    let _: fn(Run) -> [Option<String>; 2] = |run| [run.consumer_output, run.note];
    let _: fn(Finding) -> Vec<String> = |finding| finding.trail;
    let _: Sweep = Sweep::new().also([Scenario::FailedRecord]);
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
