//! The names and ids of topics. The ledger uses ids, because a test may delete a topic and create another one with its name.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_model::{TopicId, TopicPartition};

use crate::Error;
use crate::broker::Broker;
use crate::inspect::Topic;
use crate::ranges::Ranges;
use crate::verdict::judge::Logs;

#[derive(Default)]
pub(super) struct Topics {
    /// The topics that exist.
    ids: BTreeMap<String, TopicId>,
    /// Also the deleted topics that a verdict needs.
    known: BTreeMap<TopicId, Topic>,
}

impl Topics {
    pub(super) fn refresh(&mut self, broker: &mut Broker) -> Result<(), Error> {
        self.ids.clear();
        for topic in broker.topics()? {
            self.ids.insert(topic.name.clone(), topic.id);
            self.known.insert(topic.id, topic);
        }
        Ok(())
    }

    pub(super) fn forget_deleted(&mut self, is_needed: &dyn Fn(TopicId) -> bool) {
        self.known.retain(|id, topic| self.ids.get(&topic.name) == Some(id) || is_needed(*id));
    }

    pub(super) fn id(&mut self, broker: &mut Broker, name: &str) -> Result<Option<TopicId>, Error> {
        if !self.ids.contains_key(name) {
            self.refresh(broker)?;
        }
        Ok(self.ids.get(name).copied())
    }
}

pub(super) struct LiveLogs<'a>(pub(super) &'a Topics, pub(super) &'a mut Broker);

impl Logs for LiveLogs<'_> {
    fn topic(&self, id: TopicId) -> Option<(&str, usize)> {
        self.0.known.get(&id).map(|topic| (topic.name.as_str(), topic.partition_count))
    }

    fn records(
        &mut self,
        at: TopicPartition,
        except: &Ranges,
    ) -> Result<Option<(Range<i64>, Ranges)>, Error> {
        let Self(topics, broker) = self;
        let topic =
            topics.known.get(&at.topic).filter(|topic| topics.ids.get(&topic.name) == Some(&topic.id));
        topic.map(|topic| broker.log_records(&topic.name, at, except)).transpose()
    }

    fn members(&mut self, group: &str) -> Result<Vec<String>, Error> {
        Ok(self.1.group(group)?.members.into_iter().map(|member| member.id).collect())
    }
}
