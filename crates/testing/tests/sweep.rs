//! The sweep as a Rust test holds it. The story `test_sweep.py` tests the scenarios with clients.

use std::process::Command;

use milepost_testing::{Error, Options, Scenario, Status, Sweep};

#[test]
fn a_test_that_fails_without_a_fault_runs_once_and_judges_nothing() {
    let report = Sweep::new().run(|_| panic!("no orders")).unwrap();
    assert_eq!((report.passed, report.runs.len()), (false, 1));
    assert!(report.mistakes.iter().all(|row| row.status == Status::NotJudged), "{report}");
    let name = "sweep::a_test_that_fails_without_a_fault_runs_once_and_judges_nothing";
    for line in
        ["the test panicked: no orders", &format!("repeat: MILEPOST_SCENARIO=no-fault cargo test {name}")]
    {
        assert!(report.text.contains(line), "{report}");
    }
}

#[test]
fn each_run_has_its_own_server_and_a_failed_command_shows_its_output() {
    let sweep = Sweep::new().scenarios([Scenario::Stall, Scenario::SlowRecord]).jobs(2);
    let report =
        sweep.run_command(|| shell("seq 10000; echo at $KAFKA_BOOTSTRAP_SERVERS >&2; exit 3")).unwrap();
    assert_eq!(
        Vec::from_iter(report.runs.iter().map(|run| run.scenario)),
        [Scenario::SlowRecord, Scenario::Stall]
    );
    for run in &report.runs {
        let error = run.error.as_deref().unwrap();
        assert!(error.contains("exit status: 3\n| 9987\n") && error.contains("| at 127.0.0.1:"), "{error}");
    }
}

#[test]
fn a_consumer_that_keeps_ending_fails_its_run() {
    let report = Sweep::new().consumer(|| shell("echo broken; exit 1")).run(|_| Ok(())).unwrap();
    assert!(
        report.text.contains("ended 4 times by itself, the last time with exit status: 1\n  | broken"),
        "{report}"
    );
}

#[test]
fn a_sweep_that_cannot_run_says_why() {
    for (sweep, why) in [
        (Sweep::new().scenarios([Scenario::Kill]), "name the command of the consumer"),
        (Sweep::new().also([Scenario::Shutdown]), "shutdown needs a process"),
        (Sweep::new().jobs(2).options(Options { port: 9092, ..Options::default() }), "cannot share a port"),
        (
            Sweep::new().options(Options { folder: Some("data".into()), ..Options::default() }),
            "leave the folder out",
        ),
    ] {
        assert!(matches!(sweep.run(|_| Ok(())), Err(Error::Invalid(text)) if text.contains(why)), "{why}");
    }
    assert!("slow".parse::<Scenario>().unwrap_err().to_string().contains("slow-record"));
}

fn shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    command
}
