//! The ways in which people get into the page.

use std::sync::Arc;

use super::{SignOn, new_secret};
use crate::{Backend, Problem};

/// Checks a name and a password, and returns a source with that person's rights.
pub type LogIn = Box<dyn Fn(&str, &str) -> Result<Arc<dyn Backend>, Problem> + Send + Sync>;

/// Who may see the page.
pub enum Access {
    /// Everybody who can connect.
    Open,
    /// Everybody who can connect, but records and changes need this token.
    Token(String),
    /// The people whom a proxy names.
    SignOn(SignOn),
    /// The people who log in. People who get the same source share what it has read.
    Login(LogIn),
}

impl Access {
    /// Makes a new token.
    ///
    /// # Errors
    /// If the operating system gives no random bytes.
    pub fn with_new_token() -> Result<Self, Problem> {
        Ok(Self::Token(new_secret()?))
    }
}
