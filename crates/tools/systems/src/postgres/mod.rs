//! The logical replication slots of PostgreSQL. A slot is a reader with one lane, the WAL.

mod counts;
mod lsn;
mod options;
pub(crate) mod own_positions;
mod peek;
mod plan;
mod replication;
mod requests;
mod rules;
mod slots;
mod subscriptions;
#[cfg(test)]
pub(crate) mod tests;

use milepost_positions::{
    Adapter, Address, Cause, Effort, Excerpt, Listing, Plan, Problem, Reader, Target, Window,
};

pub(crate) use lsn::Lsn;
use options::Options;
use plan::Way;
#[cfg(feature = "connect")]
pub(crate) use plan::advice;
use requests::Database;
pub(crate) use slots::{ServerFacts, Slot};

use crate::{Context, Moves, Opened, System};

/// The first ones are libpq's. None of them is secret.
const OPTIONS: &[&str] = &[
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "sslnegotiation",
    "channel_binding",
    "gssencmode",
    "passfile",
    "service",
    "host",
    "hostaddr",
    "port",
    "connect_timeout",
    "application_name",
    "options",
    ALIAS,
];
/// The option with the names by which other programs reach the same server.
pub(crate) const ALIAS: &str = "alias";

pub(crate) const SYSTEM: System = System {
    name: "postgres",
    schemes: &["postgres", "postgresql"],
    path: &["DATABASE", "SLOT"],
    has_user: true,
    options: OPTIONS,
    settings: &["user", "password", "passfile", "sslmode", "sslrootcert", "sslcert", "sslkey"],
    rules: rules::ALL,
    trouble: |_| None,
    moves: Moves::Reset("`latest`, or a later LSN such as `0/1BDE280`"),
    open,
};

fn open(address: &Address, context: &Context) -> Opened {
    Ok(Box::new(Postgres {
        address: address.clone(),
        database: Database::new(address, context)?,
        #[cfg(feature = "connect")]
        context: context.clone(),
        #[cfg(feature = "connect")]
        offset_undo: None,
        way: None,
        promises_options: false,
    }))
}

struct Postgres {
    address: Address,
    database: Database,
    #[cfg(feature = "connect")]
    context: Context,
    /// What the last plan does to the offset of the slot's Debezium connector.
    #[cfg(feature = "connect")]
    offset_undo: Option<crate::connect::related::OffsetUndo>,
    /// How the last plan gets to its target.
    way: Option<Way>,
    /// Whether that plan has promised to restore `failover` and `two_phase`.
    promises_options: bool,
}

impl Adapter for Postgres {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        let (mut look, mut refusal) = (self.database.look()?, None);
        if effort != Effort::BeforeMove {
            match self.database.statistics(&look.server) {
                Ok(statistics) => look.server.statistics = statistics,
                Err(problem) => refusal = Some(problem.about("the errors of subscriptions are unknown")),
            }
        }
        #[cfg(feature = "connect")]
        if effort == Effort::Thorough && crate::connect::related::has_connect(&self.context) {
            match self.database.publications() {
                Ok(publications) => look.server.publications = publications,
                Err(problem) => refusal = Some(problem.about("the publications are unknown")),
            }
        }
        // A recorder would take the end of a peek for the removal of a reader.
        look.slots.retain(|slot| !(slot.temporary && slot.slot_name.starts_with(requests::PEEK_PREFIX)));
        let mut listing = slots::listing(&self.address, &look)?;
        listing.unseen.extend(refusal);
        Ok(listing)
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let mut look = self.database.look()?;
        if Options::wanted(&look, reader, target).command(reader.address.name()).is_some() {
            look.replication_refusal = self.database.replication("IDENTIFY_SYSTEM").err();
        }
        let (mut plan, way) = plan::plan(&look, reader, target)?;
        if let Way::Advance(to) = way {
            plan.notes.splice(0..0, counts::notes(&mut self.database, reader, target, to));
        }
        #[cfg(feature = "connect")]
        let plan = {
            use crate::connect::related::{OffsetUndo, with_connectors};

            // The slot itself may not exist before an undo.
            let slots = slots::listing(&self.address.with_path(self.address.part(0)), &look)?;
            self.offset_undo = OffsetUndo::plan(&mut plan, &self.context, &reader.address, &slots)?;
            match self.offset_undo {
                Some(_) => plan,
                None => with_connectors(plan, &self.context, &reader.address, &slots),
            }
        };
        self.way = Some(way);
        self.promises_options = look.replication_refusal.is_none();
        Ok(plan)
    }

    fn peek(&mut self, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
        peek::peek(&mut self.database, reader, window)
    }

    fn plan_skip(&mut self, _: &Reader, _: Option<&str>) -> Result<Plan, Problem> {
        Err(Problem::invalid(
            "a slot passes only whole transactions; find the LSN of the COMMIT with `milepost group peek`, and go there with `milepost group reset`",
        ))
    }

    fn keep(&mut self, reader: &Reader, _: &Plan, name: &str) -> Result<(), Problem> {
        let copied = self.database.copy(reader.address.name(), name, None)?;
        if Lsn::of_reader(reader) == Some(copied) {
            return Ok(());
        }
        self.database.drop_slot(name)?;
        Err(Problem::other(format!("a program has just moved the slot to {copied}; stop it, and try again")))
    }

    fn apply(&mut self, reader: &Reader, target: &Target, _: &Plan) -> Result<(), Problem> {
        self.move_slot(reader, target)?;
        #[cfg(feature = "connect")]
        if let Some(undo) = self.offset_undo.take() {
            undo.apply(&self.context)?;
        }
        Ok(())
    }

    fn release(&mut self) -> Result<(), Problem> {
        // PostgreSQL would also drop a slot of another database.
        self.read(Effort::Routine)?;
        self.database.drop_slot(self.address.name())
    }
}

impl Postgres {
    fn move_slot(&mut self, reader: &Reader, target: &Target) -> Result<(), Problem> {
        let slot = reader.address.name();
        match self.way.take().ok_or_else(|| Problem::other("there is no plan"))? {
            Way::Stay => Ok(()),
            Way::Advance(to) => self.database.advance(slot, to),
            Way::FromKeeper(keeper) => {
                // Nothing brings a dropped slot back, and the keeper may have become invalid during the question.
                let look = self.database.look()?;
                plan::plan(&look, reader, target)?;
                let present = look.slot(&reader.address);
                if present.is_some() {
                    self.database.drop_slot(slot)?;
                }
                let plugin = present.and_then(|present| present.plugin.as_deref());
                self.database.copy(&keeper, slot, plugin).map_err(|problem| {
                    // Another undo would not know the plugin of the slot that is gone.
                    let then = look.slot(&reader.address.sibling(&keeper)).and_then(|one| one.plugin.as_deref());
                    let next = match plugin.filter(|plugin| Some(*plugin) != then) {
                        Some(plugin) => format!(
                            "run select pg_copy_logical_replication_slot('{keeper}', '{slot}', false, '{plugin}')"
                        ),
                        None => "run this command again".to_owned(),
                    };
                    let message = format!("the slot is dropped, but {keeper} still has its position; {next}: {problem}");
                    Problem { message, ..problem }
                })?;
                let Some(command) = Options::wanted(&look, reader, target).command(slot) else {
                    return Ok(());
                };
                self.database.replication(&command).map_err(|problem| {
                    let cause = if self.promises_options { Cause::Incomplete } else { problem.cause };
                    Problem { cause, ..problem }
                        .about(format!("the slot lacks its options; {}", options::by_hand(&command)))
                })
            }
        }
    }
}
