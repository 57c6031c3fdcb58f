//! Who asks, and what they may do.

mod access;
mod passwords;
mod roles;
mod secrets;
mod sessions;
mod sign_on;

pub use access::{Access, LogIn};
pub use roles::Roles;
pub(crate) use roles::{Act, Rights};
pub(crate) use secrets::{is_same_secret, new_secret};
pub(crate) use sessions::{SESSION_LIFETIME, Sessions};
pub use sign_on::{Network, SignOn};
