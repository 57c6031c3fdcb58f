//! Requests that wait for the coordinators of groups.

use milepost_coordinator::{Failure, Refusal, ShardStatus};
use milepost_groups::{ListGroups, ListedGroup, Reply, Request};
use milepost_model::{Now, PartitionIndex, ProducerIdentity, TopicPartition};
use milepost_wire::ApiKey;

use super::Node;
use super::coordinator_waits::{Answered, Answers, single};
use super::request::RequestKey;
use crate::access::{Access, GroupPermit, GroupRequest};

/// The answer of a coordinator, or of the runtime instead.
pub(crate) type GroupResult = Answered<Reply>;
/// The results of a request, one for each coordinator that was asked.
pub(crate) type GroupResults = Answers<Reply>;

/// How many listed groups a turn looks at, and at how many bytes of their names it ends earlier: about a millisecond.
const LISTED_PER_TURN: usize = 2_000;
const LISTED_BYTES_PER_TURN: usize = 128 << 10;

/// The lists of all coordinators. None of them is empty.
#[derive(Default)]
pub(crate) struct ListedGroups {
    /// Why a list is missing.
    pub(crate) refusal: Option<Refusal>,
    lists: Vec<std::vec::IntoIter<ListedGroup>>,
    /// The index of the list that is next.
    next: usize,
    count: usize,
}

impl ListedGroups {
    fn new(results: GroupResults) -> Self {
        let mut listed = Self::default();
        for result in results {
            match result {
                Ok(Reply::ListGroups(groups)) if groups.is_empty() => {}
                Ok(Reply::ListGroups(groups)) => {
                    listed.count += groups.len();
                    listed.lists.push(groups.into_iter());
                }
                Ok(other) => panic!("a coordinator answered ListGroups with {other:?}"),
                Err(refusal) => listed.refusal = Some(refusal),
            }
        }
        listed
    }

    /// Takes the groups of one turn, and returns those that the client may see.
    pub(crate) fn take_part(&mut self, access: &Access<'_, '_>) -> Vec<ListedGroup> {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while let Some(list) = self.lists.get_mut(self.next)
            && part.len() < LISTED_PER_TURN
            && bytes < LISTED_BYTES_PER_TURN
            && let Some(group) = list.next()
        {
            self.next += usize::from(list.len() == 0);
            bytes += group.group_id.len() + group.protocol_type.as_deref().map_or(0, str::len);
            part.push(group);
        }
        part.retain(|group| access.sees_group(&group.group_id));
        part
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.next == self.lists.len()
    }

    /// The memory of the lists, until they are dropped. The names belong to the coordinators.
    pub(crate) fn size_bytes(&self) -> usize {
        self.count * size_of::<ListedGroup>()
    }
}

/// Responds when all coordinators have answered.
type Respond = Box<dyn FnOnce(&mut Node, Now, &RequestKey, GroupResults)>;

/// A request that waits.
pub(crate) enum GroupWait {
    /// That of a client.
    Client(RequestKey, Respond),
    /// The node collects metrics.
    Metrics,
}

impl Node {
    /// The shard that a group belongs to.
    pub(crate) fn shard_of(&self, group_id: &str) -> PartitionIndex {
        // Without an ownership there are no shards, and every request is refused.
        let owned = self.ownership.as_ref();
        owned.map_or(PartitionIndex(0), |owned| owned.coordinators.partition_of(group_id).partition)
    }

    /// The partition whose leader coordinates a group. `None` while another server owns the journal.
    pub(crate) fn partition_of_group(&self, group: &GroupPermit<'_>) -> Option<TopicPartition> {
        Some(self.ownership.as_ref()?.coordinators.partition_of(group.id()))
    }

    /// Why the coordinator of a group is not served, if its log cannot be read.
    pub(crate) fn coordinator_failure(&self, group: &GroupPermit<'_>) -> Option<String> {
        match self.ownership.as_ref()?.coordinators.status(self.shard_of(group.id()))? {
            ShardStatus::Failed(failure) => Some(failure.to_string()),
            _ => None,
        }
    }

    /// The first coordinator of groups whose log cannot be read.
    pub(crate) fn first_group_failure(&self) -> Option<(PartitionIndex, &Failure)> {
        self.ownership.as_ref()?.coordinators.failures().next()
    }

    /// Whether a producer's transaction includes offsets in the group's partition of `__consumer_offsets`. `None`: the partition has no
    /// log yet.
    pub(crate) fn has_open_transaction(
        &self,
        group: &GroupPermit<'_>,
        producer: ProducerIdentity,
    ) -> Option<bool> {
        let log = self.ownership.as_ref()?.logs.log(self.partition_of_group(group)?)?;
        Some(log.ongoing_transaction(producer).is_some())
    }

    /// Asks the coordinator of a group. `finish` responds with its answer.
    pub(crate) fn ask(
        &mut self,
        now: Now,
        key: &RequestKey,
        request: GroupRequest<'_>,
        finish: impl FnOnce(&mut Self, &RequestKey, GroupResult) + 'static,
    ) {
        let (group_id, request) = request.into_parts();
        let respond: Respond = Box::new(move |node, _, key, results| finish(node, key, single(results)));
        self.ask_shards(now, key, respond, [(self.shard_of(group_id), request)].into_iter());
    }

    /// Asks several coordinators. `finish` responds when all have answered, with the results in this order, or asks again.
    pub(crate) fn ask_all(
        &mut self,
        now: Now,
        key: &RequestKey,
        requests: Vec<GroupRequest<'_>>,
        finish: impl FnOnce(&mut Self, Now, &RequestKey, GroupResults) + 'static,
    ) {
        let parts = requests.into_iter().map(GroupRequest::into_parts);
        let parts: Vec<_> = parts.map(|(group_id, request)| (self.shard_of(group_id), request)).collect();
        self.ask_shards(now, key, Box::new(finish), parts.into_iter());
    }

    /// Asks every coordinator for its groups.
    pub(crate) fn list_groups(
        &mut self,
        now: Now,
        key: &RequestKey,
        request: &ListGroups,
        finish: impl FnOnce(&mut Self, Now, &RequestKey, ListedGroups) + 'static,
    ) {
        let respond: Respond =
            Box::new(move |node, now, key, results| finish(node, now, key, ListedGroups::new(results)));
        let Some(owned) = &self.ownership else {
            return respond(self, now, key, [Err(Refusal::NotCoordinator)].into());
        };
        let shards = (0..owned.coordinators.partition_count()).map(PartitionIndex);
        self.ask_shards(now, key, respond, shards.map(|shard| (shard, Request::ListGroups(request.clone()))));
    }

    fn ask_shards<'a>(
        &mut self,
        now: Now,
        key: &RequestKey,
        respond: Respond,
        parts: impl ExactSizeIterator<Item = (PartitionIndex, Request<'a>)>,
    ) {
        if !self.is_store_reachable()
            && matches!(key.api, ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit | ApiKey::OffsetFetch)
        {
            // Heartbeats would wait behind the request. After this code, clients try again and keep their coordinator.
            self.waive_proof(key);
            return respond(self, now, key, parts.map(|_| Err(Refusal::Loading)).collect());
        }
        let room = self.room();
        let Some(owned) = self.ownership.as_mut().filter(|_| parts.len() > 0) else {
            let refused = parts.map(|_| Err(Refusal::NotCoordinator)).collect();
            return respond(self, now, key, refused);
        };
        owned.coordinators.set_room(room);
        let wait = GroupWait::Client(key.clone(), respond);
        let tickets = owned.waits.groups.open(wait, parts.len());
        for (ticket, (shard, request)) in tickets.zip(parts) {
            let moves_offsets = matches!(
                request,
                Request::OffsetCommit(_)
                    | Request::TxnOffsetCommit(_)
                    | Request::OffsetDelete(_)
                    | Request::DeleteGroups(_)
            );
            let first = owned.coordinators.next_offset(shard).filter(|_| moves_offsets);
            owned.coordinators.submit(&mut owned.logs, now, shard, ticket, request);
            if let Some((first, end)) = first.zip(owned.coordinators.next_offset(shard)) {
                owned.history.note_request(key, shard, first..end);
            }
        }
    }

    /// Continues the requests whose coordinators have all answered. Returns whether there were any: they may have asked again.
    pub(super) fn release_group_answers(&mut self, now: Now) -> bool {
        let Some(owned) = &mut self.ownership else { return false };
        let answers = owned.coordinators.drain_answers();
        let mut answered = Vec::with_capacity(answers.len());
        answered.extend(answers.filter_map(|(ticket, answer)| owned.waits.groups.answered(ticket, answer)));
        let is_some = !answered.is_empty();
        for (wait, results) in answered {
            self.finish_group_wait(now, wait, results);
        }
        is_some
    }

    /// Responds with the answers of the coordinators, without what the client may not see.
    pub(super) fn finish_group_wait(&mut self, now: Now, wait: GroupWait, mut results: GroupResults) {
        let GroupWait::Client(key, respond) = wait else { return self.note_collected(single(results)) };
        let access = self.access(&key);
        results.iter_mut().flatten().for_each(|reply| access.filter_groups_reply(reply));
        respond(self, now, &key, results);
    }
}
