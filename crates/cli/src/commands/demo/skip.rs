//! The second part of the demo: a group loses its offsets and skips records, and the commands of this program
//! bring them back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use milepost_client::groups::{self, Committed};
use milepost_client::{
    Address, Cluster, CommitOutcome, Deadline, GroupEvent, GroupMember, GroupOptions, Producer, ResetPolicy,
    Stop, TopicPartition, explain,
};
use serde_json::Value;

use super::parts::{GROUP, TOPIC, line, order, step, value};
use crate::failure::Failure;
use crate::private_server::remove_own_variables;

/// Records that arrive while the group has no offsets.
const MISSED: usize = 30;
const UNDO_TIMEOUT: Duration = Duration::from_secs(120);
const WAIT: Duration = Duration::from_millis(200);

/// Runs steps 8 to 10 of the demo. `written` is the number of records so far, all of which the group has
/// read.
pub(super) fn tell(
    cluster: &mut Cluster,
    producer: &mut Producer,
    written: usize,
    address: &Address,
    folder: &Path,
) -> Result<(), Failure> {
    for deleted in groups::delete(cluster, &[GROUP])?.into_values() {
        deleted?;
    }
    for number in written..written + MISSED {
        producer.send(cluster, order(number))?;
    }
    producer.flush(cluster)?;
    step(
        8,
        &format!("Somebody deletes the group, or its offsets expire. More records arrive: waiting={MISSED}"),
    )?;
    let mut member = start_at_the_end(cluster)?;
    line("a consumer with auto.offset.reset=latest starts at the end and commits, so the lag is 0")?;

    let program = Program { address, folder, stop: cluster.options().stop.clone() };
    step(9, "`milepost doctor` finds the skip in the history of the group.")?;
    let found = program.run(&["doctor", "--format", "json"], Some(11))?;
    let found: Value =
        serde_json::from_str(&found).map_err(|error| bug(&format!("doctor wrote no JSON: {error}")))?;
    let findings = found["findings"].as_array().into_iter().flatten();
    for finding in findings.filter(|finding| finding["rule"] == "skipped-records") {
        line(finding["says"].as_str().unwrap_or_default())?;
    }

    step(10, &format!("`milepost group undo {GROUP} --live` moves the group back while its consumer runs."))?;
    let read = read_during_undo(cluster, &mut member, &program)?;
    if read != (written..written + MISSED).map(value).collect() {
        return Err(bug("the undo did not bring back exactly the skipped records"));
    }
    line(&format!("the consumer pauses, and then gets the records: read={}", read.len()))?;
    Ok(member.leave(cluster)?)
}

/// Runs `group undo --live` while `member` keeps polling and committing. Returns the values that the member
/// has read.
fn read_during_undo(
    cluster: &mut Cluster,
    member: &mut GroupMember,
    program: &Program<'_>,
) -> Result<BTreeSet<String>, Failure> {
    std::thread::scope(|scope| {
        let mut undo = Some(
            scope.spawn(|| program.run(&["group", "undo", GROUP, "--live", "--watch", "0s", "--yes"], None)),
        );
        let mut read = BTreeSet::new();
        let deadline = Deadline::after(cluster.clock(), UNDO_TIMEOUT);
        while undo.is_some() || (read.len() < MISSED && deadline.left(cluster.clock()).is_some()) {
            if let Some(undo) = undo.take_if(|undo| undo.is_finished()) {
                undo.join().map_err(|_| bug("the undo panicked"))??;
            }
            let GroupEvent::Records(polled) = member.poll(cluster, WAIT)? else { continue };
            for fetched in polled.fetched {
                _ = fetched.each(|record| {
                    read.insert(String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned());
                    Ok::<_, Failure>(ControlFlow::Continue(()))
                })?;
                commit(cluster, member, &[(fetched.partition().clone(), fetched.next())].into())?;
            }
        }
        Ok(read)
    })
}

fn bug(what: &str) -> Failure {
    Failure::Failed(format!("this is a bug: {what}"))
}

fn start_at_the_end(cluster: &mut Cluster) -> Result<GroupMember, Failure> {
    let options =
        GroupOptions { reset: ResetPolicy::Latest, heartbeat_interval: WAIT, ..GroupOptions::new(GROUP) };
    let mut member = GroupMember::new(cluster, options, &[TOPIC.to_owned()])?;
    let positions = loop {
        if let GroupEvent::Assigned(positions) = member.poll(cluster, WAIT)? {
            break positions;
        }
    };
    let committed = |offset| Committed { offset, leader_epoch: None, metadata: String::new() };
    let offsets: BTreeMap<_, _> =
        positions.into_iter().map(|(partition, offset)| (partition, committed(offset))).collect();
    commit(cluster, &mut member, &offsets)?;
    Ok(member)
}

fn commit(
    cluster: &mut Cluster,
    member: &mut GroupMember,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<(), Failure> {
    match member.commit(cluster, offsets)? {
        CommitOutcome::Stored => Ok(()),
        CommitOutcome::Fenced(code) => Err(Failure::Failed(explain(code, None))),
    }
}

/// This program, for the server of the demo. It keeps its snapshots in the folder of the demo.
struct Program<'a> {
    address: &'a Address,
    folder: &'a Path,
    stop: Stop,
}

impl Program<'_> {
    /// Runs a command, and returns its output. It must succeed, or end with the code `expected`.
    fn run(&self, words: &[&str], expected: Option<i32>) -> Result<String, Failure> {
        let name = words.join(" ");
        let failed = |error: std::io::Error| Failure::Failed(format!("cannot run milepost {name}: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(words).arg("--bootstrap").arg(self.address.to_string());
        // The settings of the user must not apply.
        remove_own_variables(&mut command);
        command.env("XDG_DATA_HOME", self.folder).process_group(0).stdin(Stdio::null());
        let output = command.output().map_err(failed)?;
        if self.stop.is_set() {
            return Err(Failure::Stopped);
        }
        if output.status.code() != Some(expected.unwrap_or(0)) {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(bug(&format!("milepost {name} ended with {}: {}", output.status, said.trim())));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
