//! The data for the view of one reader.

use milepost_doctor::over_time::STUCK;
use milepost_ops::documents::group_peek::GroupPeek;

use crate::model::{Check, Finding, Key, Statuses, Story, WatchedCluster};
use crate::shared::Seen;

/// All that the view of one reader shows.
pub(crate) struct Detail {
    pub(crate) key: Key,
    pub(crate) place: WatchedCluster,
    pub(crate) poll: Seen<Statuses>,
    pub(crate) story: Seen<Story>,
    /// The findings of the poll and of the story's check.
    pub(crate) findings: Vec<Finding>,
    /// The document of `group peek`, and the lane that it is about.
    pub(crate) records: Option<(Seen<GroupPeek>, String)>,
}

impl Detail {
    /// The check of this reader alone, once its story has been read.
    pub(super) fn check(&self) -> Option<&Check> {
        self.story.value.as_ref().map(|story| &story.check)
    }
}

/// Returns the lane that the first finding of the rule `stuck` names.
pub(crate) fn stuck_lane(findings: &[Finding]) -> Option<&String> {
    findings.iter().find(|finding| finding.rule == STUCK.id)?.lane.as_ref()
}
