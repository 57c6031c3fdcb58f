//! The results of `doctor` for the web page, which also needs the facts.

use milepost_admin::Reason;
use milepost_doctor::{Facts, Finding};

use super::kafka::{Scope, examine_cluster};
use super::pipeline::examine_readers;
use super::{Doctor, Examined, fix};
use crate::failure::Failure;
use crate::pipeline::Pipeline;

#[derive(Default)]
pub(in crate::commands) struct Checked {
    /// Each with its fix in words or as a command line; the most severe first.
    pub(in crate::commands) findings: Vec<(Finding, String)>,
    pub(in crate::commands) unseen: Vec<Reason>,
    /// What the command has said on standard error.
    pub(in crate::commands) notes: Vec<String>,
    /// The readers in systems other than Kafka.
    pub(in crate::commands) readers: Vec<milepost_positions::Address>,
    /// Only for a Kafka cluster.
    pub(in crate::commands) facts: Facts,
}

impl Doctor {
    /// Checks the groups that the flags name.
    pub(in crate::commands) fn check_cluster(&self) -> Result<Checked, Failure> {
        Ok(self.checked(examine_cluster(&Scope {
            doctor: self,
            cluster: &self.cluster,
            groups: &self.groups,
        })?))
    }

    /// Checks all readers of a pipeline but Kafka's groups.
    pub(in crate::commands) fn check_readers(&self, pipeline: &Pipeline) -> Result<Checked, Failure> {
        Ok(self.checked(examine_readers(self, pipeline)?))
    }

    fn checked(&self, mut examined: Examined) -> Checked {
        let mut found = std::mem::take(&mut examined.found);
        found.sort_by_key(|one| std::cmp::Reverse(one.severity));
        let fixes: Vec<String> = found.iter().map(|one| fix(self, &examined, &one.fix)).collect();
        Checked {
            findings: found.into_iter().zip(fixes).collect(),
            unseen: examined.unseen,
            notes: Vec::new(),
            readers: examined.readers,
            facts: examined.facts,
        }
    }
}
