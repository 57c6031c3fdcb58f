//! A member in the consumer protocol (KIP-848), of a group with as many partitions as members.

use std::sync::Arc;

use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerGroupHeartbeatTopicPartitions,
};
use milepost_wire::{DecodeError, EncodeError, ErrorCode, decode_response, encode_request};

use crate::client::CLIENT_ID;
use crate::compare::members::{Action, Member, REBALANCE_TIMEOUT_MS, Reply};

/// Both servers support this version.
const HEARTBEAT_VERSION: i16 = 1;
/// The epoch of a member that joins.
const JOINING_EPOCH: i32 = 0;
/// The epoch of a member that leaves.
const LEAVING_EPOCH: i32 = -1;

/// A member of a group.
pub(crate) struct Consumer {
    group: Arc<str>,
    topic: Arc<str>,
    id: String,
    epoch: i32,
    /// The partitions that the coordinator gave it.
    owned: Vec<ConsumerGroupHeartbeatTopicPartitions>,
    /// Whether the coordinator has to learn that the member now has these partitions and no others.
    has_news: bool,
}

impl Consumer {
    /// A member that has not joined yet.
    pub(crate) fn new(group: Arc<str>, topic: Arc<str>, id: String) -> Self {
        Self { group, topic, id, epoch: JOINING_EPOCH, owned: Vec::new(), has_news: false }
    }

    fn owned_partitions(&self) -> usize {
        self.owned.iter().map(|topic| topic.partitions.len()).sum()
    }
}

impl Member for Consumer {
    fn request(&self, action: Action, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: &self.group,
            member_id: &self.id,
            member_epoch: self.epoch,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        match action {
            Action::Join => {
                request.member_epoch = JOINING_EPOCH;
                request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
                request.subscribed_topic_names = Some(vec![&self.topic]);
                request.topic_partitions = Some(Vec::new());
            }
            Action::Leave => request.member_epoch = LEAVING_EPOCH,
            _ if self.has_news => request.topic_partitions = Some(self.owned.clone()),
            _ => {}
        }
        encode_request(out, &request, HEARTBEAT_VERSION, correlation_id, Some(CLIENT_ID))
    }

    fn response(&mut self, action: Action, frame: &[u8]) -> Result<Reply, DecodeError> {
        let response: ConsumerGroupHeartbeatResponse<'_> = decode_response(frame, HEARTBEAT_VERSION)?.1;
        if response.error_code != ErrorCode::None {
            return Ok(Reply::Error(response.error_code));
        }
        if action == Action::Leave {
            return Ok(Reply::Rest);
        }
        self.epoch = response.member_epoch;
        self.has_news = response.assignment.is_some();
        if let Some(assignment) = response.assignment {
            self.owned = assignment.topic_partitions;
            return Ok(Reply::Then(Action::Heartbeat));
        }
        Ok(Reply::Rest)
    }

    fn settled_in(&self) -> Option<i32> {
        (self.owned_partitions() == 1 && !self.has_news).then_some(self.epoch)
    }
}
