//! A program that uses what 0.1.5 added to the public API of the crate `milepost-testing`. It must compile and pass unchanged.

use milepost_testing::{Error, Finding, Run, Scenario, Server};

#[test]
fn new_scenarios_keep_their_names() {
    for (name, scenario) in [("new-leader", Scenario::NewLeader), ("truncated-log", Scenario::TruncatedLog)] {
        assert_eq!(name.parse::<Scenario>().unwrap(), scenario);
        assert_eq!(scenario.to_string(), name);
    }
}

#[allow(dead_code, reason = "it must only compile")]
fn truncate(server: &Server) -> Result<(), Error> {
    server.truncate_log("orders", 0i32, 5i64)
}

#[allow(dead_code, reason = "it must only compile")]
fn explanations(run: Run, finding: Finding) -> (Option<String>, Vec<String>) {
    (run.note, finding.trail)
}
