//! What the command line and the page show of groups. Each function returns a document, and why parts of it
//! are missing.

pub mod at_risk;
mod commit_times;
pub mod describe;
pub mod history;
pub mod peek;
pub mod peek_reader;
pub(crate) mod peek_shapes;
pub mod protection;
mod record_match;
mod record_search;
pub mod streams;
pub mod trace;
mod trace_answers;
mod trace_members;
pub mod warnings;
mod windows;

use milepost_kafka_admin::Reason;

use crate::documents::Groups;
use crate::documents::group_members::{Group, GroupMembers};
use crate::select::Selection;
use crate::{Error, Session};

/// Returns the members of the selected groups, and why some groups are missing.
pub fn members(session: &Session, selection: &Selection) -> Result<(GroupMembers, Vec<Reason>), Error> {
    let (session, selection) = selection.resolve_groups(session)?;
    let mut cluster = session.connect()?;
    let mut groups = Vec::new();
    let errors = selection.describe(&session, &mut cluster, |_, name, description| {
        groups.push(Group::new(name, description));
    })?;
    Ok((GroupMembers(Groups::new(groups, &errors)), errors))
}
