//! Groups with a partition or a topic in which they never commit, because it gets no records while they run.

use crate::case::Case;
use crate::oracle::alerts::Danger;

pub(super) async fn quiet_partition(case: &mut Case) {
    case.app.shape.idle_partitions = 1;
    commit_only_what_was_read(case);
}

pub(super) async fn quiet_topic(case: &mut Case) {
    case.app.shape.listeners = 2;
    case.app.shape.has_quiet_topic = true;
    commit_only_what_was_read(case);
}

fn commit_only_what_was_read(case: &mut Case) {
    case.app.behaviour.commits_all = false;
    case.profile.behaviour.commits_all = false;
}

/// Writes to the partitions without an offset, in the first topics, as far as their listeners are stopped.
/// Half of the time, further records follow.
pub(super) fn wake_quiet_partitions(case: &mut Case, topic_count: usize) {
    // A group with `assign()` counts as reading only the partitions in which it has offsets.
    if !case.app.has_membership() {
        return;
    }
    // While one of two listeners is down, Kafka expires the old offsets of its topic.
    let stays_busy = case.rng.bool() || case.app.listeners.len() > 1;
    let mut woken = Vec::new();
    for listener in case.app.listeners.iter_mut().take(topic_count).filter(|listener| !listener.is_running())
    {
        let topic = &mut listener.topic;
        let quiet = topic.busy.end..topic.partitions().end;
        if quiet.is_empty() || quiet.clone().any(|partition| !topic.ledger.commits_in(partition).is_empty()) {
            continue;
        }
        let busy = std::mem::replace(&mut topic.busy, quiet);
        topic.write_burst(3);
        topic.busy = if stays_busy { topic.partitions() } else { busy };
        woken.push(topic.name().to_owned());
    }
    if !woken.is_empty() {
        case.trouble(&[Danger::NoFirstCommit], &format!("the quiet partitions of {woken:?} get records"));
    }
}
