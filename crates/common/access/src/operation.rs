//! What can be done with a resource.

use std::fmt;

/// What a client can do with a resource, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)] // The names are Kafka's.
pub enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

impl Operation {
    /// All of them, in the order of their numbers.
    pub const ALL: [Self; 13] = [
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
        Self::CreateTokens,
        Self::DescribeTokens,
        Self::TwoPhaseCommit,
    ];
}

/// The operation of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AclOperation {
    /// Every operation.
    All,
    /// This operation, and for rules that allow something also what it implies.
    One(Operation),
}

impl AclOperation {
    const ALL_CODE: i8 = 2;

    /// Kafka's number.
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            Self::All => Self::ALL_CODE,
            Self::One(operation) => operation as i8,
        }
    }

    /// The operation with this number.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        Self::all().find(|operation| operation.code() == code)
    }

    /// Every operation that an ACL can have.
    pub fn all() -> impl Iterator<Item = Self> {
        std::iter::once(Self::All).chain(Operation::ALL.into_iter().map(Self::One))
    }

    /// The operation with this name, in capitals or not.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|operation| operation.to_string().eq_ignore_ascii_case(name))
    }

    /// What a rule that denies this operation takes away.
    pub(crate) const fn denied(self) -> Operations {
        match self {
            Self::All => Operations::ALL,
            Self::One(operation) => Operations::single(operation),
        }
    }

    /// What a rule that allows this operation gives: who may read something may also know that it exists.
    pub(crate) const fn allowed(self) -> Operations {
        let implied = match self {
            Self::One(Operation::Read | Operation::Write | Operation::Delete | Operation::Alter) => {
                Operations::single(Operation::Describe)
            }
            Self::One(Operation::AlterConfigs) => Operations::single(Operation::DescribeConfigs),
            Self::All | Self::One(_) => Operations::NONE,
        };
        self.denied().and(implied)
    }
}

impl fmt::Display for AclOperation {
    /// The name that Kafka's tools use, such as `Read` or `DescribeConfigs`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("All"),
            Self::One(operation) => fmt::Debug::fmt(operation, f),
        }
    }
}

/// A set of operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations(u16);

impl Operations {
    /// No operation.
    pub const NONE: Self = Self(0);
    /// Every operation.
    pub const ALL: Self = Self(u16::MAX);

    /// One operation.
    #[must_use]
    pub const fn single(operation: Operation) -> Self {
        Self(1 << operation as u16)
    }

    /// Whether the operation is in the set.
    #[must_use]
    pub const fn contains(self, operation: Operation) -> bool {
        self.0 & Self::single(operation).0 != 0
    }

    /// The operations of both sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The operations that are not in the other set.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The operations that are also in the other set.
    #[must_use]
    pub const fn among(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The set as Kafka's field for authorized operations: one bit for each operation.
    #[must_use]
    pub fn bits(self) -> i32 {
        i32::from(self.0)
    }

    /// Whether there is no operation in the set.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl FromIterator<Operation> for Operations {
    fn from_iter<I: IntoIterator<Item = Operation>>(operations: I) -> Self {
        operations.into_iter().fold(Self::NONE, |all, operation| all.and(Self::single(operation)))
    }
}
