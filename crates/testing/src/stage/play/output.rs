//! The scenario `refused-produce`: the consumer's first write to each of its output topics fails.
//!
//! A consumer may answer one refusal with a write to a dead-letter topic. That write fails too, so that a
//! consumer that checks only the first one shows its mistake.

use milepost_model::words::counted;
use milepost_model::{PartitionIndex, TopicPartition};
use milepost_wire::messages::produce::ProduceRequest;

use super::Step;
use crate::faults::armed::PRODUCE_ERROR;
use crate::inspect::Topic;
use crate::ranges::Ranges;
use crate::stage::Stage;
use crate::sweep::Facts;
use crate::verdict::Writing;
use crate::verdict::members::Arrival;
use crate::{Error, Question, Scenario, Verdict};

/// The most refusals in a run. Each may cost a start of the consumer.
const REFUSALS_MAX: usize = 3;

pub(super) const NO_OUTPUT: &str = "the server saw no write of the consumer; if it does write to Kafka, it must not share the test's producer, and needs --group if another group reads its output";
const WITHOUT_ACKS: &str =
    "the consumer writes with acks=0, so it never learns of a lost write; set acks=all";

impl Stage {
    /// Observes a Produce request for these topics. Returns whether the scenario refuses it.
    pub(in crate::stage) fn scenario_refuses_write(
        &mut self,
        arrival: Arrival,
        request: &ProduceRequest<'_>,
        topics: &[Topic],
    ) -> bool {
        let question = self.sweep_question();
        let ledger = self.test.watch.ledger();
        let Some(group) = ledger.note_write(arrival.connection, topics, &question) else { return false };
        let Some(play) = &self.play else { return false };
        let scenario_state = &mut self.test.scenario_state;
        if play.scenario != Scenario::RefusedProduce || scenario_state.refused_writes.len() == REFUSALS_MAX {
            return false;
        }
        // The run without a fault has had more time to learn that such a write is the test's.
        if play.first.is_some_and(|first| first.writing != Writing::Seen) {
            return false;
        }
        if request.acks == 0 {
            scenario_state.obstacle = Some(WITHOUT_ACKS.to_owned());
            return false;
        }

        scenario_state.begin(&group, Step::Over);
        ledger.note_refused_write(&question);
        if play.first.is_some_and(|first| first.reports_all) {
            ledger.demand_reports(&group);
        }

        scenario_state.refused_topics.extend(topics.iter().map(|topic| topic.id));
        let names: Vec<_> = topics.iter().map(|topic| topic.name.as_str()).collect();
        scenario_state.refused_writes.push(names.join(" and "));
        scenario_state.note = Some(format!(
            "the server answered the first write to {} with {}",
            scenario_state.refused_writes.join(", and to "),
            PRODUCE_ERROR.name()
        ));
        true
    }

    /// Counts the records in the consumer's output topics, without those of open and aborted transactions.
    pub(super) fn count_output(&mut self, question: &Question) -> Result<u64, Error> {
        let mut count = 0;
        for topic in self.broker.topics()? {
            if !self.test.watch.ledger().is_output(topic.id, question) {
                continue;
            }
            for index in (0..).take(topic.partition_count) {
                let topic_partition = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
                let (_, records) =
                    self.broker.log_records(&topic.name, topic_partition, &Ranges::default())?;
                count += records.count();
            }
        }
        Ok(count)
    }

    /// The evidence that a consumer has ignored a refused write, although it has reported and committed all
    /// records: it has fewer results for the same input than without a fault.
    pub(super) fn proof_of_lost_output(&self, facts: Facts, verdict: &Verdict) -> Option<String> {
        let has_refused_output =
            !self.test.scenario_state.refused_writes.is_empty() && !facts.has_refused_input;
        if !has_refused_output || !verdict.passed {
            return None;
        }
        let first = self.play.as_ref()?.first?;
        let has_same_input = facts.processed_records == first.processed_records;
        if !has_same_input || facts.output_records >= first.output_records {
            return None;
        }
        Some(format!(
            "after a refused write, the consumer's output has {}, but {} without a fault",
            counted(facts.output_records, "record"),
            first.output_records
        ))
    }

    /// Why the reports cannot clear the consumer: less has arrived than without a fault.
    ///
    /// The consumer may have reported its records before it knew the result of their writes. This applies if
    /// the inputs differ, or if the test allows missing output.
    pub(super) fn missing_output(&self, facts: Facts) -> Option<String> {
        if !self.plays(Scenario::RefusedProduce) {
            return None;
        }
        let expected = self.play.as_ref()?.first?.output_records;
        if facts.output_records >= expected {
            return None;
        }
        Some(format!(
            "the consumer's output has {}, but {expected} without a fault; report a record only when its write has succeeded, as in the delivery callback",
            counted(facts.output_records, "record")
        ))
    }
}
