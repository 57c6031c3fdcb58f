//! The messages between servers. Servers of different versions exchange them, so later versions may only add
//! fields with defaults.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::member::{Member, Run};
use crate::protection::Checks;

/// The first message of a connection.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Hello {
    /// Opens a link: the sender answers each [`Beat`] with a [`Report`].
    Watch(Member),
    /// Asks for one [`Beat`].
    Ask,
    /// The frames of this client follow.
    Forward(Client),
}

/// The part that a server has in its cluster, as far as it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Role {
    #[default]
    Waiting,
    /// It may own the journal already, but has not read everything yet.
    TakingOver,
    Owner,
}

/// A sign of life of the watched server.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Beat {
    pub(crate) run: Run,
    pub(crate) role: Role,
    /// The linked servers, in the order in which they take over.
    pub(crate) line: Vec<Member>,
    /// The sender has given the journal up for the first in line.
    pub(crate) is_handing_over: bool,
    /// In a hand-over, the volume and the place of the sender's next round.
    #[serde(default)]
    pub(crate) end: Option<(u64, u64)>,
    /// The format level of the cluster, if the sender knows it.
    pub(crate) format_level: Option<i16>,
    /// The checks of clients that a successor must make.
    #[serde(default)]
    pub(crate) required: Checks,
    /// The number of a request to test the store.
    pub(crate) probe: Option<u64>,
    /// The size of the object for that test.
    #[serde(default)]
    pub(crate) probe_bytes: Option<usize>,
    /// The error of the store that delays the sender's takeover.
    #[serde(default)]
    pub(crate) store_error: Option<String>,
}

/// The answer of the watching server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) is_warm: bool,
    pub(crate) is_leaving: bool,
    /// The number of the last test in which it could write to the store; 0 for none.
    pub(crate) probed: u64,
    /// Whether the disk of its cache was nearly full in that test.
    #[serde(default)]
    pub(crate) lacks_space: bool,
}

/// A client, as the server that accepted its connection knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    /// The name of the listener.
    pub listener: String,
    /// Whether the client encrypts its connection.
    pub is_encrypted: bool,
    /// Its address.
    pub address: SocketAddr,
    /// Its user by TLS, without `User:`.
    pub user: String,
    /// Its login at an earlier owner.
    pub login: Option<Login>,
    /// Whether an earlier owner has served it, so that it does not count as a new connection.
    pub was_served: bool,
}

/// A login that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user.
    pub user: String,
    /// The name of the mechanism.
    pub mechanism: String,
    /// The rest of its lifetime; `None` if it never expires.
    pub left_ms: Option<u64>,
    /// The salt of the user's password at the earlier owner, if it told one.
    #[serde(default)]
    pub salt: Option<Vec<u8>>,
}
