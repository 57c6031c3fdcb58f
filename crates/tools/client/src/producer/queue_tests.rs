//! A queue against a model of Kafka's leader, with faults at random places in the window.

use milepost_batch::{BatchView, Codec};
use milepost_model::{ProducerId, Timestamp};

use super::*;

const PRODUCER: ProducerIdentity = ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(0) };
const RECORDS: u16 = 400;

/// A linear congruential generator, so that a seed repeats its run.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

/// Stores the number at the start of each value, and refuses a record with a key.
#[derive(Default)]
struct Leader {
    bytes_max: usize,
    epoch: i16,
    /// The first and last sequence numbers of the last five batches.
    recent: VecDeque<(i32, i32)>,
    log: Vec<u16>,
}

impl Leader {
    fn append(&mut self, bytes: &[u8]) -> Outcome {
        let failed = |code| Outcome::Failed(code, None);
        let (batch, _) = BatchView::parse(bytes).unwrap();
        let records = batch.records().unwrap();
        if bytes.len() > self.bytes_max {
            return failed(ErrorCode::MessageTooLarge);
        }
        if records.iter().any(|record| record.unwrap().key.is_some()) {
            return failed(ErrorCode::InvalidRecord);
        }

        let epoch = batch.producer().unwrap().epoch.0;
        let sequences = (batch.base_sequence().unwrap(), batch.last_sequence().unwrap());
        if let Some((_, last)) = self.recent.back() {
            if epoch < self.epoch {
                return failed(ErrorCode::InvalidProducerEpoch);
            }
            if epoch == self.epoch && self.recent.contains(&sequences) {
                return Outcome::Stored;
            }
            if sequences.0 != if epoch == self.epoch { last + 1 } else { 0 } {
                return failed(ErrorCode::OutOfOrderSequenceNumber);
            }
        }

        if epoch != self.epoch {
            self.recent.clear();
        }
        self.epoch = epoch;
        self.recent.push_back(sequences);
        if self.recent.len() > 5 {
            self.recent.pop_front();
        }
        for record in records.iter() {
            self.log.push(u16::from_be_bytes(*record.unwrap().value.unwrap().first_chunk().unwrap()));
        }
        Outcome::Stored
    }
}

fn record(number: u16, bytes: usize) -> OutgoingRecord {
    let mut value = number.to_be_bytes().to_vec();
    value.resize(bytes, 0);
    OutgoingRecord { value: Some(value), ..OutgoingRecord::default() }
}

fn fill_window(queue: &mut PartitionQueue, packing: Packing) -> Vec<Vec<u8>> {
    let mut window = Vec::new();
    while queue.is_ready() {
        queue.prepare_next(packing).unwrap();
        window.push(queue.next_bytes().to_vec());
        queue.note_sent();
    }
    window
}

#[test]
fn the_log_has_the_acknowledged_records_once_and_in_order_whatever_fails() {
    for seed in 0..300 {
        let mut dice = Dice(seed);
        let mut packing = Packing { codec: Codec::None, bytes_max: 250 };
        let mut leader = Leader { bytes_max: [130, 300][dice.below(2)], ..Leader::default() };
        let mut queue =
            PartitionQueue::new("t:0".to_owned(), Some(PRODUCER), Clock::advanced_by_pauses(Timestamp(0)));
        let mut delivery = Delivery::default();
        let mut bad = Vec::new();
        for number in 0..RECORDS {
            let mut record = record(number, 20);
            match dice.below(40) {
                0 => record.key = Some(Vec::new()),
                1 => record = self::record(number, 400),
                _ => {}
            }
            if record != self::record(number, 20) {
                bad.push(number);
            }
            queue.add(&record, packing);
        }
        queue.close();

        // Requests on lost connections, which reach the leader late, and in their order.
        let mut strays: VecDeque<Vec<u8>> = VecDeque::new();
        while queue.records() > 0 {
            // After a restart, Kafka knows only the last batch.
            if dice.below(6) == 0 {
                leader.recent = leader.recent.back().copied().into_iter().collect();
            }
            let mut is_lost = false;
            let mut is_delayed = false;
            for batch in fill_window(&mut queue, packing) {
                if let Some(stray) = strays.pop_front_if(|_| dice.below(3) == 0) {
                    leader.append(&stray);
                }
                is_lost |= dice.below(12) == 0;
                is_delayed |= is_lost && dice.below(2) == 0;
                let outcome = if is_delayed {
                    strays.push_back(batch);
                    Outcome::Unanswered
                } else if is_lost {
                    leader.append(&batch);
                    Outcome::Unanswered
                } else if dice.below(20) == 0 {
                    // A leader can lose its partition before or after it has appended a batch.
                    if dice.below(2) == 0 {
                        leader.append(&batch);
                    }
                    Outcome::Failed(ErrorCode::NotLeaderOrFollower, None)
                } else {
                    leader.append(&batch)
                };
                if let Err(error) = queue.apply(outcome, &mut packing, &mut delivery) {
                    assert_eq!(error.code(), Some(ErrorCode::NotLeaderOrFollower), "seed {seed}");
                }
            }
        }

        assert!(leader.log.is_sorted_by(|earlier, later| earlier < later), "seed {seed}: {:?}", leader.log);
        assert_eq!(leader.log.len() as u64, delivery.acknowledged, "seed {seed}");
        assert_eq!(delivery.acknowledged + delivery.failed, u64::from(RECORDS), "seed {seed}");
        assert!(bad.iter().all(|number| !leader.log.contains(number)), "seed {seed}");
        assert!(delivery.failed <= 8 * bad.len() as u64, "seed {seed}: a bad record costs at most its batch");
    }
}

#[test]
fn a_batch_that_overtakes_a_refused_one_ends_the_writing() {
    let mut packing = Packing { codec: Codec::None, bytes_max: 0 };
    let mut queue =
        PartitionQueue::new("t:0".to_owned(), Some(PRODUCER), Clock::advanced_by_pauses(Timestamp(0)));
    let mut delivery = Delivery::default();
    for number in 0..3 {
        queue.add(&record(number, 20), packing);
    }
    queue.close();
    assert_eq!(fill_window(&mut queue, packing).len(), 1, "the leader does not know the producer yet");
    queue.apply(Outcome::Stored, &mut packing, &mut delivery).unwrap();

    assert_eq!(fill_window(&mut queue, packing).len(), 2);
    queue.apply(Outcome::Failed(ErrorCode::MessageTooLarge, None), &mut packing, &mut delivery).unwrap();
    assert!(queue.apply(Outcome::Stored, &mut packing, &mut delivery).is_err());
    assert!(queue.prepare_next(packing).is_err());
    assert_eq!((delivery.acknowledged, delivery.failed, queue.records()), (1, 0, 2));
}
