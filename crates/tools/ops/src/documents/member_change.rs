//! The output of `milepost group pause` and `milepost group remove-members`.

use milepost_client::groups::MemberDescription;
use serde::Serialize;

use super::VERSION;
use crate::log::State;

/// The members that a command removes or pauses.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct MemberChange {
    /// Version of the document.
    version: u32,
    /// Group id.
    pub group: String,
    /// How far the command came; null in a plan.
    pub state: Option<State>,
    /// The planned time of a pause in milliseconds, and afterwards how long it lasted; null for a removal.
    pub pause_ms: Option<i64>,
    /// The members.
    pub members: Vec<Member>,
}

/// A member.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Member {
    /// Its id.
    pub member_id: String,
    /// Its `group.instance.id`; null unless it is static.
    pub instance_id: Option<String>,
    /// Its client id.
    pub client_id: String,
    /// The address from which it has joined.
    pub host: String,
}

impl MemberChange {
    pub(crate) fn new(
        group: &str,
        state: State,
        pause_ms: Option<i64>,
        members: &[MemberDescription],
    ) -> Self {
        let members = members.iter().map(|member| Member {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
        });
        Self {
            version: VERSION,
            group: group.to_owned(),
            // A change that has not ended has no state in the document.
            state: if state == State::Started { None } else { Some(state) },
            pause_ms,
            members: members.collect(),
        }
    }
}
