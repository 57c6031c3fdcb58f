//! The switch for bugs that the simulation plants, to prove that it would notice them.
//!
//! Only a development build has these bugs, and only a test can plant one. In a release build [`Planted::is`]
//! is always false, and the compiler removes the code behind it.

/// Whether the program is a development build. Large crates ask this instead of `debug_assertions`, which the
/// profile turns off for them.
pub const IS_DEVELOPMENT_BUILD: bool = cfg!(debug_assertions);

/// The planted bug among those of one crate. By default there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planted<Bug>(Option<Bug>);

impl<Bug> Default for Planted<Bug> {
    fn default() -> Self {
        Self(None)
    }
}

impl<Bug: PartialEq> Planted<Bug> {
    /// Plants a bug.
    pub fn new(bug: Bug) -> Self {
        Self(Some(bug))
    }

    /// Whether a test planted this bug.
    pub fn is(self, bug: Bug) -> bool {
        IS_DEVELOPMENT_BUILD && self.0 == Some(bug)
    }
}
