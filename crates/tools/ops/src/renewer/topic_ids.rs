//! Remembers in which topics the kept groups have had offsets. Most commits lack the id of their topic, and after an expiry nothing
//! else shows whether a topic was created again.

use std::collections::BTreeMap;

use milepost_client::{ClientError, Cluster};

use crate::state::{Files, Unread, stable_hash};
use crate::{Error, Session};

const EXTENSION: &str = "kept";

/// The ids by group and topic, and their file.
pub(super) struct TopicIds {
    files: Files,
    name: String,
    ids: BTreeMap<String, BTreeMap<String, String>>,
    is_saved: bool,
}

impl TopicIds {
    pub(super) fn load(session: &Session, cluster_id: &str) -> Result<Self, Error> {
        let files = Files::of(session, EXTENSION)?;
        let name = format!("{:016x}", stable_hash([cluster_id]));
        let ids = match files.read(&name) {
            Ok(ids) => ids.unwrap_or_default(),
            Err(Unread::Damaged(why)) => {
                session.note(&format!(
                    "offsets that have expired meanwhile are not restored, because a file is damaged: {why}"
                ));
                BTreeMap::new()
            }
            Err(Unread::Refused(why)) => return Err(Error::Failed(why)),
        };
        Ok(Self { files, name, ids, is_saved: true })
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &String> {
        self.ids.keys()
    }

    /// The topics in which a group has had offsets.
    pub(super) fn topics_of(&self, group: &str) -> impl Iterator<Item = &str> {
        self.ids.get(group).into_iter().flat_map(BTreeMap::keys).map(String::as_str)
    }

    /// Whether a topic has the id that it had while the group had offsets in it.
    pub(super) fn is_same(&self, group: &str, topic: &str, present_ids: &BTreeMap<String, String>) -> bool {
        let earlier = self.ids.get(group).and_then(|ids| ids.get(topic));
        earlier.is_some() && earlier == present_ids.get(topic)
    }

    /// The group has offsets in a topic with this id.
    pub(super) fn note(&mut self, group: &str, topic: &str, id: &str) {
        let earlier = self.ids.entry(group.to_owned()).or_default().insert(topic.to_owned(), id.to_owned());
        self.is_saved &= earlier.as_deref() == Some(id);
    }

    pub(super) fn forget(&mut self, group: &str) {
        self.is_saved &= self.ids.remove(group).is_none();
    }

    pub(super) fn save(&mut self) -> Result<(), String> {
        if !self.is_saved {
            self.files.write(&self.name, &self.ids)?;
            self.is_saved = true;
        }
        Ok(())
    }
}

/// The ids that these topics have now. Brokers before Kafka 2.8 tell none.
pub(super) fn present_ids(
    cluster: &mut Cluster,
    topics: &[&str],
) -> Result<BTreeMap<String, String>, ClientError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let metadata = cluster.metadata(Some(topics))?;
    Ok(topics
        .iter()
        .filter_map(|topic| Some(((*topic).to_owned(), metadata.topic(topic)?.id?.to_string())))
        .collect())
}
