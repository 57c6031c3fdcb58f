//! The tiers of the tests. `interop/harness/tiers.py` sorts the stories into them.

use clap::ValueEnum;

/// Which tests run, and how many cycles the long ones have.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tier {
    /// The Rust tests that need no other server, and the main stories with the Python and Java clients
    Default,
    /// All tests, with fewer cycles; needs root and more tools
    Ci,
    /// All tests, with all cycles; needs root and more tools
    Full,
}

impl Tier {
    /// The value of `--tier` and of the environment variable `TEST_TIER`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Ci => "ci",
            Self::Full => "full",
        }
    }
}

/// The part of a tier that one run covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// All tests of the tier.
    Whole,
    /// Only those that the default tier lacks.
    Slow,
}
