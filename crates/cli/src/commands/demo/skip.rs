//! The second part of the demo: a group loses its offsets and skips records, and the commands of this program bring them back.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use milepost_client::groups::{self, Committed};
use milepost_client::{
    Address, Cluster, CommitOutcome, GroupEvent, GroupMember, GroupOptions, Producer, ResetPolicy, explain,
};
use serde_json::Value;

use super::parts::{GROUP, TOPIC, line, order, step, value};
use crate::failure::Failure;

/// Records that arrive while the group has no offsets.
const MISSED: usize = 30;
const WAIT: Duration = Duration::from_millis(200);

/// Runs these steps. `written` is the number of records so far, all of which the group has read.
pub(super) fn tell(
    cluster: &mut Cluster,
    producer: &mut Producer,
    written: usize,
    (address, folder): (&Address, &Path),
) -> Result<(), Failure> {
    groups::delete(cluster, &[GROUP])?.into_values().try_for_each(|deleted| deleted)?;
    for number in written..written + MISSED {
        producer.send(cluster, order(number))?;
    }
    producer.flush(cluster)?;
    step(
        8,
        &format!("Somebody deletes the group, or its offsets expire. More records arrive: waiting={MISSED}"),
    )?;
    start_at_the_end(cluster)?;
    line("a consumer with auto.offset.reset=latest starts at the end and commits, so the lag is 0")?;

    let program = Program { address, folder };
    step(9, "`milepost doctor` finds the skip in the history of the group.")?;
    let found = program.run(cluster, &["doctor", "--format", "json"], Some(11))?;
    let found: Value =
        serde_json::from_str(&found).map_err(|error| bug(&format!("doctor wrote no JSON: {error}")))?;
    let findings = found["findings"].as_array().into_iter().flatten();
    for finding in findings.filter(|finding| finding["rule"] == "skipped-records") {
        line(finding["says"].as_str().unwrap_or_default())?;
    }

    program.run(cluster, &["group", "undo", GROUP, "--yes"], None)?;
    let read = program.run(cluster, &["consume", TOPIC, "--group", GROUP, "--until-end"], None)?;
    let missed: BTreeSet<String> = (written..written + MISSED).map(value).collect();
    if missed != read.lines().map(str::to_owned).collect() {
        return Err(bug("the undo did not bring back exactly the skipped records"));
    }
    let count = read.lines().count();
    step(
        10,
        &format!(
            "`milepost group undo {GROUP}` moves the group back. Its consumer gets the records: read={count}"
        ),
    )
}

fn bug(what: &str) -> Failure {
    Failure::Failed(format!("this is a bug: {what}"))
}

fn start_at_the_end(cluster: &mut Cluster) -> Result<(), Failure> {
    let options = GroupOptions { reset: ResetPolicy::Latest, ..GroupOptions::new(GROUP) };
    let mut member = GroupMember::new(cluster, options, &[TOPIC.to_owned()])?;
    let positions = loop {
        if let GroupEvent::Assigned(positions) = member.poll(cluster, WAIT)? {
            break positions;
        }
    };
    let committed = |offset| Committed { offset, leader_epoch: None, metadata: String::new() };
    let offsets: BTreeMap<_, _> =
        positions.into_iter().map(|(one, offset)| (one, committed(offset))).collect();
    match member.commit(cluster, &offsets)? {
        CommitOutcome::Stored => Ok(member.leave(cluster)?),
        CommitOutcome::Fenced(code) => Err(Failure::Failed(explain(code, None))),
    }
}

/// This program, for the server of the demo. It keeps its snapshots in the folder of the demo.
struct Program<'a> {
    address: &'a Address,
    folder: &'a Path,
}

impl Program<'_> {
    /// Runs a command, and returns its output. It must succeed, or end with the code `expected`.
    fn run(&self, cluster: &Cluster, words: &[&str], expected: Option<i32>) -> Result<String, Failure> {
        let name = words.join(" ");
        let failed = |error: std::io::Error| Failure::Failed(format!("cannot run milepost {name}: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(words).arg("--bootstrap").arg(self.address.to_string());
        // The settings of the user must not apply.
        let theirs = std::env::vars_os().map(|(name, _)| name);
        for name in theirs.filter(|name| name.to_string_lossy().starts_with("MILEPOST_")) {
            command.env_remove(name);
        }
        command.env("XDG_DATA_HOME", self.folder).process_group(0).stdin(Stdio::null());
        let output = command.output().map_err(failed)?;
        if cluster.options().stop.is_set() {
            return Err(Failure::Stopped);
        }
        if output.status.code() != Some(expected.unwrap_or(0)) {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(bug(&format!("milepost {name} ended with {}: {}", output.status, said.trim())));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
