//! Releases keepers, after a restore or on request. A keeper is a reader that milepost has made to hold the
//! data that an undo needs.

use milepost_kafka_admin::snapshot::Header;
use milepost_positions::{Address, Cause, Problem, keeper};

use crate::addresses::check_one;
use crate::change::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::VERSION;
use crate::documents::plan::ClusterName;
use crate::documents::positions::changes::{Release, Released, ReleasedKeeper};
use crate::log::{Kind, Log, Operation, State, Subject};
use crate::pipeline::Pipeline;
use crate::{Code, Error, Remark, Session, quote};

/// The command that releases a keeper.
pub(super) fn command(address: &Address, pipeline: &Pipeline) -> String {
    quote::command(
        "group delete",
        [address.to_string().as_str()],
        &format!("{} --yes", pipeline.login_flags()),
    )
}

/// The command that releases a keeper which may have the last copy of records. It asks before it deletes.
pub(super) fn command_that_asks(address: &Address, pipeline: &Pipeline) -> String {
    quote::command("group delete", [address.to_string().as_str()], &pipeline.login_flags())
}

/// Reads the log of operations from the oldest of these keepers on.
pub(super) fn read_log<'a>(session: &Session, keepers: impl Iterator<Item = &'a str>) -> Log {
    match keepers.filter_map(keeper::time_and_index).map(|(time, _)| time).min() {
        Some(oldest) => Log::read_or_note(session, Some(oldest), |_| true),
        None => Log::default(),
    }
}

/// Finds the move that has made a keeper. Its name has the time of the operation, and the index of the
/// reader.
pub(super) fn find_move<'a>(log: &'a Log, keeper: &str) -> Option<(&'a Operation, &'a Subject)> {
    let (time, index) = keeper::time_and_index(keeper)?;
    let operation = log.operations.iter().find(|operation| operation.time_ms == time.0)?;
    Some((operation, operation.subjects.get(index)?))
}

/// Whether the last change of the keeper's reader has taken the keeper's move back, in all its lanes.
fn is_undone(log: &Log, keeper: &Address) -> bool {
    let Some((operation, moved)) = find_move(log, keeper.name()) else { return false };
    for later in log.operations.iter().rev().filter(|later| later.kind != Kind::Delete) {
        let is_change = |subject: &&Subject| subject.name == moved.name && subject.state != State::Unchanged;
        let Some(changed) = later.subjects.iter().find(is_change) else { continue };
        let has_all_lanes =
            moved.lanes.iter().all(|lane| changed.lanes.iter().any(|back| back.lane == lane.lane));
        return later.undoes.as_ref() == Some(&operation.id) && changed.state == State::Done && has_all_lanes;
    }
    false
}

/// Warns of each keeper that may have the last copy of records which their reader has not read.
fn warn_of_last_copies(pipeline: &Pipeline) -> Result<(), Error> {
    let log = read_log(&pipeline.session, pipeline.addresses.iter().map(Address::name));
    // The adapters stay open, so that they share their connections.
    let mut adapters = Vec::new();
    for address in &pipeline.addresses {
        let mut adapter = pipeline.open(address).map_err(|problem| problem.about(address))?;
        let last_copy = match adapter.last_copy() {
            Ok(last_copy) => last_copy,
            // The release reports a keeper that is gone.
            Err(problem) if problem.cause == Cause::NotFound => None,
            Err(problem) => return Err(problem.about(address).into()),
        };
        adapters.push(adapter);

        let Some(last_copy) = last_copy else { continue };
        if last_copy.outlasts_undo || !is_undone(&log, address) {
            let message = format!("{address} may have the last copy of {}", last_copy.records);
            let advice = "keep it, unless the reader has got them or does not need them";
            pipeline.session.warn(Remark::manual(Code::LastCopy, message, advice));
        }
    }
    Ok(())
}

/// Deletes a keeper. It refuses any other reader, because the address may come from a file that somebody has
/// edited.
pub(super) fn release(pipeline: &Pipeline, address: &Address) -> Result<(), Problem> {
    check_is_keeper(address)?;
    pipeline.open(address)?.release()
}

fn check_is_keeper(address: &Address) -> Result<(), Problem> {
    if keeper::creation_time(address).is_none() {
        return Err(Problem::invalid(format!(
            "{address} is not a keeper, and by address milepost deletes only those; use the system's own tool"
        )));
    }
    Ok(())
}

/// The release of the keepers that a pipeline names.
pub(super) struct KeeperRelease {
    pipeline: Pipeline,
    /// The result of each release, in the order of the addresses; empty until the write.
    results: Vec<Result<(), Problem>>,
}

impl KeeperRelease {
    /// Plans the release. It refuses an address that does not name exactly one keeper.
    pub(super) fn plan(pipeline: Pipeline) -> Result<Self, Error> {
        for address in &pipeline.addresses {
            check_is_keeper(address)?;
            check_one(address)?;
        }
        warn_of_last_copies(&pipeline)?;
        Ok(Self { pipeline, results: Vec::new() })
    }
}

impl Steps for KeeperRelease {
    fn document(&self, _: &Report) -> Document {
        let keeper = |subject: Subject| ReleasedKeeper {
            address: subject.name,
            result: match subject.state {
                State::Started => Release::Planned,
                State::Done => Release::Released,
                State::Incomplete | State::Unchanged => Release::Failed,
            },
        };
        Document::Keepers(Released {
            version: VERSION,
            keepers: self.subjects().into_iter().map(keeper).collect(),
        })
    }

    fn clusters(&self) -> Vec<ClusterName> {
        ClusterName::for_addresses(self.pipeline.addresses.iter())
    }

    fn subjects(&self) -> Vec<Subject> {
        let subjects = self.pipeline.addresses.iter().enumerate().map(|(index, address)| Subject {
            name: address.to_string(),
            address: Some(address.to_string()),
            cluster_id: None,
            state: match self.results.get(index) {
                None => State::Started,
                Some(Ok(())) => State::Done,
                Some(Err(_)) => State::Incomplete,
            },
            lanes: Vec::new(),
        });
        subjects.collect()
    }

    /// There is nothing to check again: a keeper never moves, and its adapter checks at the release whether a
    /// reader needs it.
    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        Ok(())
    }

    fn capture(&mut self, _: Header) -> Result<Option<Capture>, Error> {
        Ok(None)
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        for address in &self.pipeline.addresses {
            let result = release(&self.pipeline, address).map_err(|problem| problem.about(address));
            self.results.push(result);
        }
    }

    fn conclude(&mut self, _: State, report: &mut Report) {
        report.errors.extend(self.results.iter().filter_map(|result| result.clone().err()).map(Error::from));
    }
}
