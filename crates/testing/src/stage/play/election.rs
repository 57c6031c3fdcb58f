//! The scenarios `new-leader` and `truncated-log`. In both, the consumer sees only half of each log until the election.
//!
//! A truncation takes records that the consumer has processed. The hidden records then serve as the new ones, so a correct consumer gets
//! each record of the test, and none that the test has not written:
//!
//! ```text
//! offset   0 1 2 3 4 5 6 7
//! before   a b c d e f g h     the consumer has processed a to d
//! cut      a b
//! after    a b e f g h         e and f have offsets that the consumer knows
//! ```

use std::time::Duration;

use milepost_model::TopicPartition;

use super::triggers::BUSY_RECORD;
use super::{IDLE_MS, Step};
use crate::command::TruncateLog;
use crate::faults::horizon::Horizon;
use crate::faults::truncate::copy_records;
use crate::stage::Stage;
use crate::{Error, Kind, Scenario};

/// How long the test and its consumer must rest before an election that nothing else has triggered.
const REST_MS: u64 = 1000;
/// How long the new records wait for the consumer to notice the truncation. Clients take up to ten seconds to connect again.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(30);
/// A producer that has paused for this long counts as finished. A truncation is fatal for an idempotent one that goes on.
const WRITING_PAUSE: Duration = Duration::from_secs(5);
/// How long a truncation waits for that pause.
const WRITING_MAX: Duration = Duration::from_secs(120);
const TOO_FEW_RECORDS: &str = "too few records were left for the new leader; write ten to one partition";
const NO_REPORT: &str =
    "the consumer reported nothing of the first half; let it process a batch that is not full";
const NO_EPOCH_CHECK: &str = "the client checked no leader epoch. If a log grows past its position before it fetches, it skips the new records";

/// A log that the scenario has cut.
pub(super) struct Truncation {
    topic_name: String,
    topic_partition: TopicPartition,
    /// The batches that the new leader has yet to get.
    new_records: Vec<Vec<u8>>,
}

impl Stage {
    /// Lets a new leader take over if that is due. Returns whether the scenario is over.
    pub(super) fn elect_if_due(&mut self, group: &str) -> Result<bool, Error> {
        let truncates = self.plays(Scenario::TruncatedLog);
        let ledger = self.test.watch.ledger();
        let is_at_rest = ledger.idle_ms() >= REST_MS;
        if truncates {
            if self.test.scenario_state.written_at.is_some_and(|then| then.elapsed() < WRITING_PAUSE) {
                if self.test.scenario_state.elapsed() >= WRITING_MAX {
                    return Err(Error::failed("the test kept writing; write all records at once"));
                }
                return Ok(false);
            }
            // Some consumers commit their last records only when they stop, so a long standstill counts as caught up too.
            if (is_at_rest && ledger.has_caught_up(group)) || ledger.idle_ms() >= IDLE_MS {
                self.cut_longest_log(group)?;
            }
            return Ok(false);
        }

        if !is_at_rest && ledger.pace(group).reports < BUSY_RECORD {
            return Ok(false);
        }
        if !self.test.scenario_state.horizon.as_ref().is_some_and(Horizon::has_hidden_records) {
            return Err(Error::failed(TOO_FEW_RECORDS));
        }
        self.crash(Duration::ZERO)?;
        Ok(true)
    }

    fn cut_longest_log(&mut self, group: &str) -> Result<(), Error> {
        let horizon = self.test.scenario_state.horizon.take();
        let reported = self.test.watch.ledger().reported_partitions(group);
        let (topic_partition, visible) = reported
            .into_iter()
            .filter_map(|topic_partition| {
                Some((topic_partition, horizon.as_ref()?.visible(topic_partition)?))
            })
            .max_by_key(|(_, visible)| visible.end - visible.start)
            .ok_or_else(|| Error::failed(NO_REPORT))?;
        let topic = self.broker.topics()?.into_iter().find(|topic| topic.id == topic_partition.topic);
        let topic_name = topic.ok_or_else(|| Error::failed("the test has deleted its topic"))?.name;
        let partition = topic_partition.partition.0;
        let new_records = copy_records(&mut self.broker, &topic_name, partition, visible.end)?;

        // The log must grow past the old position, so that a consumer which skips records also commits past them.
        // The marker of a transaction may take one of the lost offsets.
        let new_count = i64::try_from(new_records.len()).map_err(Error::failed)?;
        let lost_count = ((visible.end - visible.start) / 2).min(new_count - 1);
        if lost_count < 2 {
            return Err(Error::failed(TOO_FEW_RECORDS));
        }

        self.truncate(&TruncateLog {
            topic: topic_name.clone(),
            partition,
            offset: visible.end - lost_count,
        })?;
        self.test.scenario_state.truncation = Some(Truncation { topic_name, topic_partition, new_records });
        self.test.scenario_state.begin(group, Step::Truncated);
        Ok(())
    }

    /// Writes the new records once the consumer has found its way back into the log. Returns whether the scenario is over.
    ///
    /// A client without leader epochs can notice a truncation only while the log is short, whatever the consumer's own code does.
    pub(super) fn continue_log_if_due(&mut self, group: &str) -> Result<bool, Error> {
        let scenario_state = &mut self.test.scenario_state;
        let is_overdue = scenario_state.elapsed() >= NOTICE_TIMEOUT;
        let Some(Truncation { topic_name, topic_partition, new_records }) = &mut scenario_state.truncation
        else {
            return Ok(true);
        };
        let ledger = self.test.watch.ledger();
        if !is_overdue && !ledger.has_found_log_again(group, *topic_partition) {
            return Ok(false);
        }

        if !ledger.has_checked_epoch(group, *topic_partition) {
            scenario_state.note = Some(NO_EPOCH_CHECK.to_owned());
        }
        for batch in new_records.drain(..) {
            self.broker.produce(topic_name, topic_partition.partition.0, &batch)?;
        }
        Ok(true)
    }

    /// Whether the scenario has truncated a log, and the consumer has not gone on with the new records.
    pub(super) fn is_at_truncation(&mut self) -> bool {
        let Some(truncation) = &self.test.scenario_state.truncation else { return false };
        let Some(trigger) = &self.test.scenario_state.trigger else { return false };
        !self.test.watch.ledger().has_reported_new_record(&trigger.group, truncation.topic_partition)
    }

    /// Notes that the consumer has stopped with this error about the truncation. It then owes no further work.
    pub(crate) fn note_stop_at_truncation(&mut self, error: &str) {
        if let Some(play) = &mut self.play {
            play.question.allow.extend([Kind::Unfinished, Kind::Uncommitted]);
        }
        self.end_scenario(None);
        self.test.scenario_state.note = Some(format!(
            "the consumer stopped; check that a restart does not skip the new records. It said: {error}"
        ));
    }
}
