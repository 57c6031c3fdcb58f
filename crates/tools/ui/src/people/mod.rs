//! Who asks, and what they may do.

mod access;
mod passwords;
mod records;
mod roles;
mod secrets;
mod sessions;
mod sign_on;

pub use access::{Access, LogIn};
pub use records::RecordPermit;
pub(crate) use records::committed_topics;
pub(crate) use roles::{Act, Lack, Rights};
pub use roles::{Reach, Roles};
pub(crate) use secrets::{is_same_secret, new_secret};
pub(crate) use sessions::{SESSION_LIFETIME, Sessions};
pub use sign_on::{Network, SignOn};
