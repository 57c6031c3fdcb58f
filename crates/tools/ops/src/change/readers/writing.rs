//! Writes the moves of a change in batches, and reads each batch back.
//!
//! The first reader is a batch of its own, so that a problem which all readers share touches only one. A
//! problem or a stop ends the write before the next batch. If the system takes only one write at a time, it
//! ends before the next reader.

use milepost_client::Stop;
use milepost_positions::Problem;
use milepost_systems::{Connections, Workers};

use super::READERS_AT_ONCE;
use super::reader_move::{Move, Written};
use crate::change::steps::Notice;
use crate::pipeline::Pipeline;

/// Returns the problems, in the order of the readers and of their steps.
pub(super) fn write_all(
    mut moves: Vec<&mut Move>,
    pipeline: &Pipeline,
    notify: &mut dyn FnMut(Notice),
) -> Vec<Problem> {
    let Some((first, others)) = moves.split_first_mut() else { return Vec::new() };
    for batch in [std::slice::from_mut(first)].into_iter().chain(others.chunks_mut(READERS_AT_ONCE)) {
        if pipeline.session.stop.is_set() {
            break;
        }
        let written = write_batch(batch, pipeline, notify);
        let problems = read_batch_back(&mut batch[..written.len()], &written, pipeline);
        if !problems.is_empty() {
            return problems;
        }
    }
    Vec::new()
}

/// Returns the answers to the writes that were tried, which are the first of the batch.
fn write_batch(batch: &mut [&mut Move], pipeline: &Pipeline, notify: &mut dyn FnMut(Notice)) -> Vec<Written> {
    if batch.iter().all(|planned| planned.adapter.can_write_beside_others(&planned.plan)) {
        for planned in batch.iter() {
            planned.announce_keeper(pipeline, notify);
        }
        return Workers::new(READERS_AT_ONCE).map(batch, |planned| planned.write());
    }

    let mut answers = Vec::new();
    for planned in batch {
        planned.announce_keeper(pipeline, notify);
        let written = planned.write();
        let has_problem = written.problem().is_some();
        answers.push(written);
        if has_problem || pipeline.session.stop.is_set() {
            break;
        }
    }
    answers
}

/// Reads the written moves back, and returns all their problems.
fn read_batch_back(batch: &mut [&mut Move], answers: &[Written], pipeline: &Pipeline) -> Vec<Problem> {
    let reading = without_stop(pipeline);
    let reads = Workers::new(READERS_AT_ONCE).map(batch.iter_mut(), |planned| planned.read_back(&reading));

    let mut problems = Vec::new();
    for ((planned, written), read) in batch.iter().zip(answers).zip(reads) {
        let release = planned.release_unused_keeper(pipeline, written);
        for problem in [written.problem().cloned(), read.err(), release.err()].into_iter().flatten() {
            problems.push(problem.about(&planned.reader.address));
        }
    }
    problems
}

/// The user must learn the result after a signal too, so the read-back has a stop of its own.
fn without_stop(pipeline: &Pipeline) -> Pipeline {
    let mut pipeline = pipeline.clone();
    if pipeline.session.stop.is_set() {
        // The shared connections obey the signal.
        pipeline.connections = Connections::default();
    }
    pipeline.session.stop = Stop::default();
    pipeline
}
