//! DeleteGroups (42), versions 0–3. Each turn asks the coordinators for some of the groups. A coordinator deletes as many as one step may
//! take, and is asked again for the others. A very large group takes several steps.

use std::collections::BTreeMap;

use milepost_coordinator::Refusal;
use milepost_groups::{DeleteGroups, Reply, Request};
use milepost_model::{Now, PartitionIndex};
use milepost_wire::ErrorCode;
use milepost_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use super::names::Names;
use super::{Context, Handled};
use crate::access::{GroupPermit, permit_each};
use crate::errors;
use crate::node::{Elements, GroupResults, Node, Pause, RequestKey};

/// How many groups a turn asks for. That is more than a description takes, because each turn waits for the disk.
const NAMES_PER_TURN: usize = 1_000;

/// How far a request has come.
struct Deletion {
    names: Names,
    /// The groups that their coordinators have left to a later turn.
    left: Vec<String>,
    denied: Elements,
    answered: Elements,
    pause: Pause,
}

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &DeleteGroupsRequest<'_>) -> Handled {
    let (left, denied, answered, pause) = Default::default();
    let names = Names::new(&request.groups_names);
    Deletion { names, left, denied, answered, pause }.ask(node, context.now, context.key);
    Ok(())
}

impl Deletion {
    /// Asks the coordinators of the next groups to delete them.
    fn ask(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        let mut names = std::mem::take(&mut self.left);
        let count = NAMES_PER_TURN - names.len();
        names.extend(self.names.take(count).into_iter().map(str::to_owned));
        let access = node.access(key);
        let (groups, denied) = permit_each(names.iter().map(String::as_str), |group| access.group(group));
        add(&denied, key, &mut self.denied);
        let mut shards: BTreeMap<PartitionIndex, Vec<GroupPermit<'_>>> = BTreeMap::new();
        for group in groups {
            shards.entry(node.shard_of(group.id())).or_default().push(group);
        }
        // Also in the last turn: a coordinator may leave groups, and a commit behind this request would then be deleted.
        self.pause(node, key);
        let owned =
            |groups: &Vec<GroupPermit<'_>>| groups.iter().map(|group| group.id().to_owned()).collect();
        let asked: Vec<Vec<String>> = shards.values().map(owned).collect();
        let delete = |group_ids| Request::DeleteGroups(DeleteGroups { group_ids });
        let parts = shards.into_values().map(|groups| GroupPermit::ask_together(groups, delete)).collect();
        node.ask_all(now, key, parts, move |node, now, key, answers| {
            self.note(key, asked, answers);
            self.finish_turn(node, now, key);
        });
    }

    /// `asked` has the groups of each shard, in the order of the answers.
    fn note(&mut self, key: &RequestKey, asked: Vec<Vec<String>>, answers: GroupResults) {
        let mut results = Vec::new();
        for (mut groups, answered) in asked.into_iter().zip(answers) {
            let codes: Vec<ErrorCode> = match answered {
                Ok(Reply::DeleteGroups(results)) => results
                    .into_iter()
                    .map(|result| result.err().map_or(ErrorCode::None, errors::of_group))
                    .collect(),
                Ok(other) => panic!("a coordinator answered DeleteGroups with {other:?}"),
                Err(refusal) => vec![errors::of_runtime(refusal); groups.len()],
            };
            self.left.extend(groups.split_off(codes.len()));
            results.extend(groups.into_iter().zip(codes));
        }
        add(&results, key, &mut self.answered);
    }

    fn pause(&mut self, node: &mut Node, key: &RequestKey) {
        let held_bytes = self.names.size_bytes() + self.denied.size_bytes() + self.answered.size_bytes();
        node.pause_for(key, &mut self.pause, held_bytes);
    }

    fn finish_turn(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        if !(self.names.is_empty() && self.left.is_empty()) {
            self.pause(node, key);
            return node.next_turn(now, key, |node, now, key| self.take_next_turn(node, now, key));
        }
        self.respond(node, key);
    }

    /// Each turn waits for the storage, so all of them could take longer than a hand-over may. The client asks the next owner for the rest.
    fn take_next_turn(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        if node.is_owner() && !node.is_leaving() {
            return self.ask(node, now, key);
        }
        let access = node.access(key);
        let rest = self.left.iter().map(String::as_str).chain(self.names.take(usize::MAX));
        let (groups, denied) = permit_each(rest, |group| access.group(group));
        let code = errors::of_runtime(Refusal::NotCoordinator);
        let refused: Vec<_> = groups.iter().map(|group| (group.id().to_owned(), code)).collect();
        add(&denied, key, &mut self.denied);
        add(&refused, key, &mut self.answered);
        self.respond(node, key);
    }

    fn respond(mut self, node: &mut Node, key: &RequestKey) {
        node.end_pause_for(key, &mut self.pause, self.names);
        // As in Kafka, denied groups come first.
        self.denied.append(self.answered);
        node.respond_with_elements(key, &DeleteGroupsResponse::default(), self.denied);
    }
}

fn add(results: &[(String, ErrorCode)], key: &RequestKey, to: &mut Elements) {
    let results = results.iter().map(|(group_id, error_code)| DeletableGroupResult {
        group_id,
        error_code: *error_code,
        error_message: None,
    });
    to.add(
        &DeleteGroupsResponse { results: results.collect(), ..DeleteGroupsResponse::default() },
        key.version,
    );
}
