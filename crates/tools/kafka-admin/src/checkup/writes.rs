//! The commits of members that the coordinators have found suspect, and their oversized writes. Only
//! milepost's server notes those.

use std::collections::BTreeSet;

use milepost_client::groups::{self, NotedWrites, PerGroup};
use milepost_client::{ClientError, Cluster, history};

use super::Checkup;
use super::convert::{oversized_facts, suspect_facts};
use crate::reason::Reason;

/// What the coordinators have noted about the writes of some groups.
#[derive(Debug)]
pub struct Writes {
    /// The wanted groups with an oversized write. A refused first commit creates no group, so no other list
    /// has them.
    oversized: Result<Vec<String>, ClientError>,
    noted: PerGroup<NotedWrites>,
}

impl Writes {
    /// Asks about the groups `names`, and about the other wanted groups that have an oversized write.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn ask(
        cluster: &mut Cluster,
        names: &[String],
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Self, ClientError> {
        if !history::is_milepost(cluster)? {
            return Ok(Self { oversized: Ok(Vec::new()), noted: PerGroup::new() });
        }
        let mut oversized = groups::with_oversized_writes(cluster);
        if let Ok(oversized) = &mut oversized {
            oversized.retain(|name| is_wanted(name));
        }

        let asked: Vec<&str> = names.iter().chain(oversized.iter().flatten()).map(String::as_str).collect();
        let mut noted = groups::suspect_commits(cluster, &asked)?;
        // A cluster can have very many groups, and few have anything noted.
        noted.retain(|_, writes| !writes.as_ref().is_ok_and(|writes| *writes == NotedWrites::default()));
        Ok(Self { oversized, noted })
    }
}

impl Checkup {
    /// Adds the suspect commits and the oversized writes.
    ///
    /// # Errors
    /// [`ClientError::Stopped`].
    pub fn note_writes(&mut self, writes: Writes) -> Result<(), ClientError> {
        let Writes { oversized, mut noted } = writes;
        let oversized = self.or_missed("oversized writes", oversized)?;

        // The reason why a group has no state is reported already.
        let described = self.facts.groups.iter().filter(|group| group.state.is_some());
        let names: BTreeSet<&String> = described.map(|group| &group.group).chain(&oversized).collect();
        noted.retain(|name, _| names.contains(name));

        for (name, found) in &noted {
            match found {
                Ok(NotedWrites { oversized: Some(write), .. }) => {
                    self.facts.oversized.insert(name.clone(), oversized_facts(write.clone()));
                }
                Ok(_) => {}
                Err(error) => self.miss(name, Reason::from(error)),
            }
        }
        for group in &mut self.facts.groups {
            if let Some(Ok(found)) = noted.remove(&group.group) {
                group.suspects = found.suspects.into_iter().map(suspect_facts).collect();
            }
        }
        Ok(())
    }
}
