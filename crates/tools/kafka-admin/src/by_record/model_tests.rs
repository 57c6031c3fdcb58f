//! A random model of mirrors. It knows the origin of each record in the target, and so whether a position
//! skips one.

use std::fmt;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use fastrand::Rng;
use milepost_client::Isolation;
use milepost_model::Offset;

use super::answer::{Located, Precision, Proof, Refusal};
use super::log::{Fingerprint, Log, Take};
use super::marks::Marks;
use super::search::{Policy, SKEW_MS, after_mark, locate};

const CASES: u64 = 30_000;
/// The unit of time. A log spans several times the tolerated skew.
const TICK_MS: i64 = SKEW_MS / 10;

#[derive(Clone, Copy)]
struct Record {
    offset: i64,
    print: Fingerprint,
    /// Its offset in the source; `None` if a producer wrote it to the target.
    origin: Option<i64>,
    is_aborted: bool,
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { offset, print, origin, is_aborted } = self;
        write!(
            f,
            "{offset} from {origin:?} {}:{}{}",
            print.time_ms,
            print.hash,
            if *is_aborted { " aborted" } else { "" }
        )
    }
}

#[derive(Clone, Debug, Default)]
struct Memory {
    records: Vec<Record>,
    start: i64,
    end: i64,
    stable_end: Option<i64>,
}

impl Memory {
    fn push(&mut self, print: Fingerprint, origin: Option<i64>, is_aborted: bool) {
        self.records.push(Record { offset: self.end, print, origin, is_aborted });
        self.end += 1;
    }

    fn delete_before(&mut self, start: i64) {
        self.start = start;
        self.records.retain(|record| record.offset >= start);
    }
}

impl Log for Memory {
    fn start(&self) -> Offset {
        Offset(self.start)
    }

    fn end(&self, isolation: Isolation) -> Offset {
        Offset(self.stable_end.filter(|_| isolation == Isolation::ReadCommitted).unwrap_or(self.end))
    }

    async fn since(&mut self, time_ms: i64) -> Result<Offset, Refusal> {
        Ok(Offset(
            self.records
                .iter()
                .find(|record| record.print.time_ms >= time_ms)
                .map_or(self.end, |record| record.offset),
        ))
    }

    async fn read(
        &mut self,
        range: Range<Offset>,
        isolation: Isolation,
        take: &mut Take<'_>,
    ) -> Result<(), Refusal> {
        assert!(range.is_empty() || (self.start() <= range.start && range.end <= self.end(isolation)));
        let inside = self.records.iter().filter(|record| range.contains(&Offset(record.offset)));
        let mut visible =
            inside.filter(|record| !record.is_aborted || isolation == Isolation::ReadUncommitted);
        _ = visible.try_for_each(|record| take(Offset(record.offset), record.print));
        Ok(())
    }
}

/// A search in memory never pauses.
fn finish<T>(search: impl Future<Output = T>) -> T {
    let Poll::Ready(result) = pin!(search).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the search has paused")
    };
    result
}

#[derive(Clone, Debug)]
struct Case {
    source: Memory,
    target: Memory,
    policy: Policy,
    position: i64,
    marks: Marks,
    /// All records differ, and the mirror has copied each once.
    is_plain: bool,
}

fn one_in(rng: &mut Rng, count: u8) -> bool {
    rng.u8(..count) == 0
}

fn source(rng: &mut Rng, values: u64) -> Memory {
    let (run, disorder) = (rng.choice([1, 1, 5, 30]).unwrap(), rng.choice([0, 0, 1, 8]).unwrap());
    let (has_transactions, mut log) = (one_in(rng, 3), Memory::default());
    for index in 0..rng.i64(0..70) {
        let time_ms = (100 + index / run + rng.i64(0..=disorder)) * TICK_MS;
        log.push(
            Fingerprint { time_ms, hash: rng.u64(..values) },
            Some(log.end),
            has_transactions && one_in(rng, 5),
        );
        log.end += i64::from(has_transactions && one_in(rng, 4));
    }
    log
}

/// A mirror that is not plain begins late, restarts and stops early.
fn mirror(rng: &mut Rng, source: &Memory, policy: &Policy, is_plain: bool) -> Memory {
    let copies_aborted = rng.bool();
    let records: Vec<_> =
        source.records.iter().filter(|record| copies_aborted || !record.is_aborted).collect();
    let mut next = if !is_plain && one_in(rng, 5) { rng.usize(..=records.len()) } else { 0 };
    let (mut log, mut clock_ms, delay_ms) = (Memory::default(), 0, rng.i64(-SKEW_MS..SKEW_MS));
    while next < records.len() && (is_plain || !one_in(rng, 120)) {
        let Record { mut print, origin, .. } = *records[next];
        clock_ms = i64::max(clock_ms, print.time_ms + delay_ms);
        if policy.has_append_time {
            print.time_ms = clock_ms;
        }
        log.push(print, origin, false);
        next = if !is_plain && one_in(rng, 50) { rng.usize(..=next) } else { next + 1 };
    }
    for _ in 0..if is_plain || rng.bool() { 0 } else { 5 } {
        log.push(Fingerprint { time_ms: clock_ms, hash: rng.u64(..) }, None, false);
    }
    log
}

impl Case {
    fn new(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let is_plain = one_in(rng, 5);
        let values = if is_plain { u64::MAX } else { rng.choice([1, 2, 6, 30, u64::MAX]).unwrap() };
        let mut source = source(rng, values);
        let policy = Policy { gaps: one_in(rng, 3).then(String::new), has_append_time: one_in(rng, 5) };
        let mut target = mirror(rng, &source, &policy, is_plain);
        let position = if one_in(rng, 5) { source.end } else { rng.i64(0..=source.end) };
        if policy.gaps.is_some() {
            let cleaned = rng.i64(0..=target.end);
            target.records.retain(|record| record.offset >= cleaned || one_in(rng, 3));
        }
        if !is_plain && one_in(rng, 3) {
            target.delete_before(rng.i64(0..=target.end));
        }
        if !is_plain && one_in(rng, 5) {
            source.delete_before(rng.i64(0..=position));
        }
        source.stable_end = (!is_plain && one_in(rng, 5)).then(|| rng.i64(source.start..=source.end));
        let marks = finish(Marks::take(&mut source, Offset(position), 1)).unwrap();
        Self { source, target, policy, position, marks, is_plain }
    }

    fn copy(mut self) -> Result<Located, Refusal> {
        finish(locate(&self.marks, &mut self.target, &self.policy, Some(&mut self.source)))
    }

    fn import(mut self) -> Result<Located, Refusal> {
        finish(locate(&self.marks, &mut self.target, &self.policy, None::<&mut Memory>))
    }

    fn is_unread(&self, record: &Record) -> bool {
        record.origin.is_none_or(|origin| origin >= self.position)
    }

    /// Strict: it counts also if a second copy of the record follows.
    fn skips(&self, offset: Offset) -> bool {
        self.target.records.iter().any(|record| record.offset < offset.0 && self.is_unread(record))
    }

    fn repeats(&self, offset: Offset) -> bool {
        let was_read = |copy: &Record| {
            self.source.records.iter().any(|record| record.origin == copy.origin && !record.is_aborted)
        };
        self.target
            .records
            .iter()
            .any(|record| record.offset >= offset.0 && !self.is_unread(record) && was_read(record))
    }

    /// The only assumption of [`Proof::Mark`] that the model can break.
    fn begins_late_and_out_of_order(&self) -> bool {
        let end = self.position.min(self.source.end(Isolation::ReadCommitted).0);
        let last = self.source.records.iter().rfind(|record| record.offset < end && !record.is_aborted);
        self.target.records.first().zip(last).is_some_and(|(first, last)| first.origin > last.origin)
            && !self.source.records.is_sorted_by_key(|record| record.print.time_ms)
    }
}

#[test]
fn no_answer_skips_a_record_and_a_plain_mirror_repeats_none() {
    let (mut answers, mut kinds) = ([0, 0], Vec::new());
    for seed in 0..CASES {
        let case = Case::new(seed);
        let (copy, import) = (case.clone().copy(), case.clone().import());
        if case.is_plain && case.policy.gaps.is_none() && !case.marks.marks.is_empty() {
            assert_eq!(copy.as_ref().map(|located| located.precision), Ok(Precision::Found), "seed {seed}");
        }
        for (count, answer) in answers.iter_mut().zip([copy, import]) {
            let Ok(Located { offset, precision, proof }) = answer else { continue };
            let is_excused = proof == Proof::Mark && case.begins_late_and_out_of_order();
            assert!(is_excused || !case.skips(offset), "seed {seed}: {answer:?} skips in {case:?}");
            assert!(!case.is_plain || !case.repeats(offset), "seed {seed}: {answer:?} repeats in {case:?}");
            *count += 1;
            if !kinds.contains(&(precision, proof)) {
                kinds.push((precision, proof));
            }
        }
    }
    // A search that refuses everything would skip nothing either.
    assert!(answers[0] > CASES * 2 / 3 && answers[1] > CASES / 6, "{answers:?}");
    assert_eq!(kinds.len(), 9, "{kinds:?}");
}

#[test]
fn the_model_catches_weaker_rules() {
    type Rule = fn(Case) -> Option<Offset>;
    let rules: [(&str, Rule); 6] = [
        ("the time of the next record", |mut case| {
            let (_, next) = finish(case.source.first(Offset(case.position))).ok()??;
            finish(case.target.since(next.time_ms)).ok().filter(|_| !case.policy.has_append_time)
        }),
        ("marks in a compacted target", |mut case| {
            case.policy.gaps = None;
            Some(case.import().ok()?.offset)
        }),
        ("marks wherever the target begins", |mut case| {
            let is_complete = case.policy.gaps.is_none() && !case.policy.has_append_time;
            finish(after_mark(case.marks.marks.first()?, &mut case.target)).ok()?.filter(|_| is_complete)
        }),
        ("only 8 unread records", |mut case| {
            case.source.records.retain(|record| record.offset < case.position + 8);
            Some(case.copy().ok()?.offset)
        }),
        ("no unread records of open transactions", |mut case| {
            case.source.end = case.source.stable_end?.max(case.position);
            Some(case.copy().ok()?.offset)
        }),
        ("no allowance for the target's clock", |mut case| {
            if !case.policy.has_append_time {
                return None;
            }
            for record in &mut case.target.records {
                record.print.time_ms -= SKEW_MS;
            }
            Some(case.copy().ok()?.offset)
        }),
    ];
    for (name, rule) in rules {
        let mut cases = (0..CASES).map(Case::new).filter(|case| !case.begins_late_and_out_of_order());
        assert!(cases.any(|case| rule(case.clone()).is_some_and(|offset| case.skips(offset))), "{name}");
    }
}

/// For example, new schema ids change every record but the tombstones. Together with a restart, that can
/// skip.
#[test]
fn a_mirror_that_drops_or_changes_some_values_causes_no_skip() {
    let mut answers = 0;
    for seed in 0..CASES / 5 {
        let mut case = Case::new(seed);
        let has_restarted = !case.target.records.iter().filter_map(|record| record.origin).is_sorted();
        if seed % 2 == 0 || has_restarted {
            case.target.records.retain(|record| record.print.hash % 3 == 0);
        }
        for record in case.target.records.iter_mut().filter(|record| record.print.hash % 3 != 0) {
            record.print.hash = !record.print.hash;
        }
        if let (Ok(located), false) = (case.clone().copy(), case.begins_late_and_out_of_order()) {
            assert!(!case.skips(located.offset), "seed {seed}: {located:?} in {case:?}");
            answers += 1;
        }
    }
    assert!(answers > CASES / 15, "{answers}");
}
