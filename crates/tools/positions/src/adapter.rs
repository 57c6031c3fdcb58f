//! The one trait that each system implements.
//!
//! A *keeper* is a reader that milepost creates so that a system keeps the data for an undo.

use crate::{Excerpt, LastCopy, Listing, Plan, Problem, Reader, Target, Window};

/// How much a look, which is one read of an address, may cost. No look changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effort {
    /// The look is repeated every few seconds, perhaps for thousands of readers. It gets positions, their
    /// status, lag, and the facts for the rules about losses.
    Routine,
    /// A person waits for the look once. It gets all that rules and snapshots need.
    Thorough,
    /// A move follows. The look is thorough, and also does what it takes to learn whether a program reads.
    BeforeMove,
}

/// The access to what one address names. Each call blocks, and each request has a timeout.
///
/// A move has these steps: [`Adapter::read`], [`Adapter::plan`], [`Plan::check`], the user's confirmation,
/// another read, the snapshot, [`Adapter::keep`], [`Adapter::apply`], and a last read that decides whether
/// the move worked. The address of a move names exactly one reader.
///
/// Four rules hold for each move:
/// - Say in the plan if the reader will not get its records, or may not ([`Plan::hazards`],
///   [`Plan::unrestored`]).
/// - Keep the last copy of a record until the reader is known to have it ([`Plan::keeper_stays`]).
/// - Prove that a reader can be created before deleting it.
/// - Name in the plan everything that the move deletes ([`crate::Step::deletes`]). If that is unknown, the
///   undo is not exact.
pub trait Adapter: Send {
    /// Reads the readers at or below the address. After an error, a later call connects again.
    ///
    /// # Errors
    /// If nothing could be read. [`crate::Cause::NotFound`] if what the address names does not exist.
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem>;

    /// Looks the target up, and plans the move. It changes nothing.
    ///
    /// The reader has only the lanes that the user chose. It is [`Reader::absent`] if a restore finds that it
    /// no longer exists.
    ///
    /// # Errors
    /// If the system or this reader cannot move there.
    fn plan(&mut self, _reader: &Reader, _target: &Target) -> Result<Plan, Problem> {
        Err(read_only())
    }

    /// Reads the records around the positions of a reader. It changes no position, and works while a program
    /// reads.
    ///
    /// # Errors
    /// If the records cannot be read.
    fn peek(&mut self, _reader: &Reader, _window: Window) -> Result<Excerpt, Problem> {
        Err(Problem::invalid(
            "milepost reads records only in Kafka, NATS, Pulsar and PostgreSQL; `milepost group describe` shows the position",
        ))
    }

    /// Plans the skip of the record at `offset`, or else of the first unacknowledged record. The plan has one
    /// step, a [`Plan::skip`], and no keeper, because the caller saves the record.
    ///
    /// # Errors
    /// If the system cannot skip that record by itself.
    fn plan_skip(&mut self, _reader: &Reader, _offset: Option<&str>) -> Result<Plan, Problem> {
        Err(Problem::invalid(
            "milepost skips single records only in Kafka, NATS and Pulsar; use `milepost group reset`",
        ))
    }

    /// Whether the system still has the record that a skip has passed.
    ///
    /// # Errors
    /// If that cannot be read.
    fn has_record(&mut self, _lane: &str, _offset: &str) -> Result<bool, Problem> {
        Err(Problem::invalid("milepost skips single records only in Kafka, NATS and Pulsar"))
    }

    /// Plans the deletion of the reader's positions, after which it begins like a new reader.
    ///
    /// # Errors
    /// If a reader of this system always has positions.
    fn plan_deletion(&mut self, _reader: &Reader) -> Result<Plan, Problem> {
        Err(Problem::invalid("milepost cannot delete these positions; use `milepost group reset`"))
    }

    /// Plans to give the reader the positions of `source`, which is a reader of the same system. Lanes that
    /// `source` lacks stay as they are.
    ///
    /// # Errors
    /// If the reader cannot use these positions.
    fn plan_copy(&mut self, _reader: &Reader, _source: &Reader) -> Result<Plan, Problem> {
        Err(Problem::invalid("milepost cannot copy positions to this reader; use `milepost group reset`"))
    }

    /// Creates the keeper: a reader with this name beside the given reader, which makes the system keep the
    /// data for an undo. It is called if the plan has a [`Plan::keeper`].
    ///
    /// # Errors
    /// If the keeper is not known to exist in all lanes.
    fn keep(&mut self, _reader: &Reader, _plan: &Plan, _name: &str) -> Result<(), Problem> {
        Err(read_only())
    }

    /// Writes the steps of a plan for this target. The reader is from the look just before. After a signal,
    /// the write of no further lane begins.
    ///
    /// # Errors
    /// At the first failure. Any of the other lanes may have moved.
    fn apply(&mut self, _reader: &Reader, _target: &Target, _plan: &Plan) -> Result<(), Problem> {
        Err(read_only())
    }

    /// Whether [`Adapter::keep`] and [`Adapter::apply`] may run for this plan while they run for other
    /// readers too.
    fn can_write_beside_others(&self, _plan: &Plan) -> bool {
        false
    }

    /// Returns the records of which the keeper at the address may have the last copy.
    ///
    /// # Errors
    /// If that cannot be read. [`crate::Cause::NotFound`] if there is no such keeper.
    fn last_copy(&mut self) -> Result<Option<LastCopy>, Problem> {
        Err(no_keepers())
    }

    /// Deletes the keeper that the address names.
    ///
    /// # Errors
    /// If the keeper may still exist, or a reader is known to need it. [`crate::Cause::NotFound`] if there
    /// was no such keeper.
    fn release(&mut self) -> Result<(), Problem> {
        Err(no_keepers())
    }
}

/// The answer of an adapter that cannot move positions.
fn read_only() -> Problem {
    let message = "milepost only reads these positions; `milepost group copy` copies them into a Kafka group";
    Problem { cause: crate::Cause::ReadOnly, message: message.to_owned() }
}

fn no_keepers() -> Problem {
    Problem::other("milepost makes no keepers in this system")
}
