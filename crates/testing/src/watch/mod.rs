//! Fills the ledger from the traffic of clients, the log of committed offsets and the reports of the test. It never disturbs a client:
//! if an observation fails, the verdict says so.

mod commits;
mod fetches;
mod topics;

use milepost_model::{PartitionIndex, TopicPartition};
use milepost_records::consumer_protocol::Assignment;
use milepost_wire::RequestBody;
use milepost_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use milepost_wire::messages::sync_group::SyncGroupResponse;

use crate::broker::Broker;
use crate::command::Processed;
use crate::inspect::Answer;
use crate::verdict::judge::{Faults, judge};
use crate::verdict::ledger::Ledger;
use crate::{Error, Question, Verdict};
use commits::Commits;
use fetches::Fetches;
use topics::{LiveLogs, Topics};

#[derive(Default)]
pub(crate) struct Watch {
    ledger: Ledger,
    topics: Topics,
    commits: Commits,
    fetches: Fetches,
}

impl Watch {
    fn observe(&mut self, observe: impl FnOnce(&mut Self) -> Result<(), Error>) {
        if self.ledger.is_open()
            && let Err(error) = observe(self)
        {
            self.ledger.give_up(error.to_string());
        }
    }

    /// Reads the newest commits. This must happen before compaction removes them.
    pub(crate) fn catch_up(&mut self, broker: &mut Broker) {
        self.observe(|watch| watch.commits.catch_up(broker, &mut watch.topics, &mut watch.ledger));
    }

    pub(crate) fn note_request(&mut self, broker: &mut Broker, client_id: &str, request: &RequestBody<'_>) {
        match request {
            RequestBody::JoinGroup(request) => self.ledger.note_client(request.group_id, client_id),
            RequestBody::ConsumerGroupHeartbeat(request) => {
                self.ledger.note_client(request.group_id, client_id);
            }
            RequestBody::OffsetCommit(request) => self.ledger.note_client(request.group_id, client_id),
            RequestBody::DeleteTopics(_) => {
                self.observe(|watch| watch.topics.refresh(broker));
                self.catch_up(broker);
            }
            _ => {}
        }
    }

    pub(crate) fn note_answer(
        &mut self,
        broker: &mut Broker,
        client_id: &str,
        request: &RequestBody<'_>,
        answer: &Answer,
    ) {
        self.observe(|Self { ledger, topics, fetches, commits }| {
            match request {
                RequestBody::Fetch(request) => {
                    fetches.note(
                        client_id,
                        request,
                        &answer.decode()?,
                        &mut |name| topics.id(broker, name),
                        ledger,
                    )?;
                }
                RequestBody::SyncGroup(request)
                    if request.protocol_type.is_none_or(|name| name == "consumer") =>
                {
                    // Old versions do not name their protocol, and other protocols have other assignments.
                    let assignment = Assignment::decode(answer.decode::<SyncGroupResponse<'_>>()?.assignment);
                    for assigned in assignment.unwrap_or_default().partitions {
                        if let Some(topic) = topics.id(broker, assigned.topic)? {
                            ledger.note_assigned(request.group_id, topic);
                        }
                    }
                }
                RequestBody::ConsumerGroupHeartbeat(request) => {
                    let assignment = answer.decode::<ConsumerGroupHeartbeatResponse<'_>>()?.assignment;
                    for assigned in assignment.unwrap_or_default().topic_partitions {
                        ledger.note_assigned(request.group_id, assigned.topic_id);
                    }
                }
                RequestBody::DeleteTopics(_) => {
                    topics.refresh(broker)?;
                    topics.forget_deleted(&|topic| ledger.mentions(topic));
                    commits.catch_up(broker, topics, ledger)?;
                }
                _ => {}
            }
            Ok(())
        });
    }

    /// Takes all reports or none.
    pub(crate) fn note_processed(&mut self, broker: &mut Broker, reports: &[Processed]) -> Result<(), Error> {
        self.catch_up(broker);
        let mut places = Vec::new();
        for Processed { topic: name, partition, offset, .. } in reports {
            let refused = |why: &str| {
                Error::Refused(format!(
                    "{name:?} has no record at offset {offset} of partition {partition}: {why}"
                ))
            };
            let topic = self.topics.id(broker, name)?.ok_or_else(|| refused("the topic does not exist"))?;
            let end = broker.log_end(name, *partition).map_err(|error| refused(&error.to_string()))?;
            if !(0..end).contains(offset) {
                return Err(refused(&format!(
                    "the log ends before {end}; report the offset of the record itself"
                )));
            }
            places.push(TopicPartition { topic, partition: PartitionIndex(*partition) });
        }
        for (report, at) in reports.iter().zip(places) {
            self.ledger.note_processed(&report.group, at, report.offset);
        }
        Ok(())
    }

    pub(crate) fn verdict(
        &mut self,
        broker: &mut Broker,
        faults: Faults<'_>,
        question: &Question,
    ) -> Result<Verdict, Error> {
        self.catch_up(broker);
        self.topics.refresh(broker)?;
        judge(&self.ledger, &mut LiveLogs(&self.topics, broker), faults, question)
    }
}
