//! Which groups are protected, and which would need it.

use milepost_client::groups::{self, GroupState};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::collect;

use crate::documents::group_protect::{GroupProtect, Protection};
use crate::select::Filter;
use crate::{Error, Session};

/// Returns all protected groups, including those that do not exist.
pub fn protected(session: &Session) -> Result<GroupProtect, Error> {
    let holds = groups::holds(&mut session.connect()?)?;
    Ok(GroupProtect::new(holds.iter().map(|(group, hold)| Protection::new(group, hold)).collect(), None))
}

/// Returns the groups that read a topic and are not protected in it, and the first reason why some may be
/// missing.
pub fn unprotected_readers(
    cluster: &mut Cluster,
    topic: &str,
) -> Result<(Vec<String>, Option<ClientError>), ClientError> {
    let holds = groups::holds(cluster)?;
    let is_protected = |name: &str| holds.get(name).is_some_and(|hold| hold.topics.contains_key(topic));

    let mut readers = Vec::new();
    let mut first_error = None;
    let listed = Filter::default().list_with(cluster, |cluster, names| {
        let unprotected: Vec<&str> = names.iter().copied().filter(|name| !is_protected(name)).collect();
        collect::ask_in_parts(
            cluster,
            &unprotected,
            groups::states,
            |error| error,
            |_, states| {
                for (name, state) in states {
                    match reads_topic(state, topic) {
                        Ok(true) => readers.push(name),
                        Ok(false) => {}
                        Err(error) => _ = first_error.get_or_insert(error),
                    }
                }
                Ok(())
            },
        )
    })?;
    readers.sort();
    Ok((readers, listed.refused.into_iter().next().or(first_error)))
}

/// Whether a group has an offset in a topic, or is known to subscribe to it.
fn reads_topic(state: GroupState, topic: &str) -> Result<bool, ClientError> {
    let has_offset = state.commits?.keys().any(|partition| *partition.topic == *topic);
    let subscribed = state.description.ok().and_then(|description| description.subscribed());
    Ok(has_offset || subscribed.is_some_and(|topics| topics.contains(topic)))
}
