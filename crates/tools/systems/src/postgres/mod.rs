//! The logical replication slots of PostgreSQL. A slot is a reader with one lane, the WAL.

mod counts;
pub(crate) mod hosts;
mod link;
mod lsn;
pub(crate) mod missed_rows;
mod options;
pub(crate) mod own_positions;
mod peek;
mod plan;
mod publishers;
mod replication;
mod requests;
mod rules;
mod slots;
mod subscriptions;
mod tables;
#[cfg(test)]
pub(crate) mod tests;
mod transactions;
mod undo;

use milepost_positions::{
    Adapter, Address, Cause, Effort, Excerpt, LastCopy, Listing, Plan, Problem, Reader, Target, Window,
};

pub(crate) use lsn::Lsn;
use options::SlotOptions;
use plan::Way;
#[cfg(feature = "connect")]
pub(crate) use plan::own_position_advice;
use requests::Database;
use slots::Look;
#[cfg(feature = "connect")]
pub(crate) use slots::Publication;
pub(crate) use slots::{ServerFacts, Slot};

use crate::{Context, Moves, Opened, System};

/// The options of an address. All but [`ALIAS`] are libpq's, and none is secret.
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
        context: context.clone(),
        #[cfg(feature = "connect")]
        offset_undo: None,
        way: None,
        has_promised_options: false,
    }))
}

struct Postgres {
    address: Address,
    database: Database,
    context: Context,
    /// What the last plan does to the offset of the slot's Debezium connector.
    #[cfg(feature = "connect")]
    offset_undo: Option<crate::connect::related::OffsetUndo>,
    /// How the last plan gets to its target.
    way: Option<Way>,
    /// Whether the last plan has promised to restore `failover` and `two_phase`.
    has_promised_options: bool,
}

impl Adapter for Postgres {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        let mut look = self.database.look()?;

        // The slots are still worth a listing if the server refuses to tell its statistics or publications.
        let mut refusals = Vec::new();
        if effort != Effort::BeforeMove {
            match self.database.statistics(&look.server) {
                Ok(statistics) => look.server.statistics = statistics,
                Err(problem) => refusals.push(problem.about("the errors of subscriptions are unknown")),
            }
            match self.database.oldest_transaction() {
                Ok(transaction) => look.server.oldest_transaction = transaction,
                Err(problem) => refusals.push(problem.about("the open transactions are unknown")),
            }
        }
        if effort == Effort::Thorough {
            refusals.extend(tables::read(&mut look, &mut self.database, &self.address, &self.context));
        }
        #[cfg(feature = "connect")]
        if effort == Effort::Thorough && crate::connect::related::has_connect(&self.context) {
            match self.database.publications(&mut refusals) {
                Ok(publications) => look.server.publications = publications,
                Err(problem) => refusals.push(problem.about("the publications are unknown")),
            }
        }

        // A peek makes a temporary slot. A recorder would report its end as the removal of a reader.
        look.slots.retain(|slot| !(slot.temporary && slot.slot_name.starts_with(requests::PEEK_PREFIX)));

        let mut listing = slots::listing(&self.address, &look)?;
        listing.unseen.extend(refusals);
        Ok(listing)
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let mut look = self.database.look()?;

        // An undo needs a replication connection to set the slot's options. A harmless command tests whether
        // the server allows one.
        if SlotOptions::to_restore(&look, reader, target).command(reader.address.name()).is_some() {
            look.replication_refusal = self.database.send_replication_command("IDENTIFY_SYSTEM").err();
        }

        let (mut plan, way) = plan::plan(&look, reader, target)?;
        if let Way::Advance(to) = way {
            plan.notes.splice(0..0, counts::notes(&mut self.database, &look, reader, target, to));
        }
        self.has_promised_options = look.replication_refusal.is_none();

        // Only a restore with a usable keeper can bring changes back, and only its plan has a keeper that
        // stays.
        let restored = match target {
            Target::Saved(saved) if plan.keeper_stays.is_some() => Some(saved),
            _ => None,
        };
        let slots = if restored.is_some() { self.list_with_subscriptions(look)? } else { self.list(&look)? };

        #[cfg(feature = "connect")]
        let has_connector = self.plan_connectors(&mut plan, &reader.address, &slots)?;
        #[cfg(not(feature = "connect"))]
        let has_connector = false;

        // The plan takes the offset of a known connector back itself.
        if let Some(saved) = restored
            && !has_connector
        {
            undo::check_reader(&mut plan, reader, saved, &slots, &self.context);
        }

        plan.undo_needs_keeper = matches!(way, Way::FromKeeper(_));
        self.way = Some(way);
        Ok(plan)
    }

    fn peek(&mut self, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
        peek::peek(&mut self.database, reader, window)
    }

    fn plan_skip(&mut self, _: &Reader, _: Option<&str>) -> Result<Plan, Problem> {
        Err(Problem::invalid(
            "a slot passes only whole transactions; find the LSN of the COMMIT with `milepost group peek`, and go there with `milepost group reset`, which also skips all earlier transactions",
        ))
    }

    fn keep(&mut self, reader: &Reader, _: &Plan, name: &str) -> Result<(), Problem> {
        let keeper_position = self.database.copy_slot(reader.address.name(), name, None)?;
        if Lsn::from_slot(reader) == Some(keeper_position) {
            return Ok(());
        }

        // The keeper is not at the position that the snapshot has saved, so an undo could not use it.
        self.database.drop_slot(name)?;
        Err(Problem::other(format!(
            "a program has just moved the slot to {keeper_position}; stop it, and try again"
        )))
    }

    fn apply(&mut self, reader: &Reader, target: &Target, _: &Plan) -> Result<(), Problem> {
        self.move_slot(reader, target)?;
        #[cfg(feature = "connect")]
        if let Some(undo) = self.offset_undo.take() {
            undo.apply(&self.context)?;
        }
        Ok(())
    }

    fn last_copy(&mut self) -> Result<Option<LastCopy>, Problem> {
        let look = self.database.look()?;
        let slots = self.list_with_subscriptions(look)?;
        let keeper =
            slots.reader(&self.address).ok_or_else(|| Problem::not_found("the keeper does not exist"))?;
        Ok(undo::last_copy(keeper, &slots, &self.context))
    }

    fn release(&mut self) -> Result<(), Problem> {
        // PostgreSQL would also drop a slot of another database. Reading the address fails for such a slot.
        self.read(Effort::Routine)?;
        self.database.drop_slot(self.address.name())
    }
}

impl Postgres {
    /// Adds the related connectors to the plan for a slot. Returns whether a connector certainly reads the
    /// slot.
    #[cfg(feature = "connect")]
    fn plan_connectors(&mut self, plan: &mut Plan, slot: &Address, slots: &Listing) -> Result<bool, Problem> {
        use crate::connect::related::{Connectors, OffsetUndo};

        // A restore may have to move a connector's offset even if the slot is back already.
        self.offset_undo = None;
        if plan.is_noop() && plan.keeper_stays.is_none() {
            return Ok(false);
        }

        let context = &self.context;
        let connectors = Connectors::read(context);
        self.offset_undo = OffsetUndo::plan(plan, &connectors, context, slot, slots)?;
        if self.offset_undo.is_none() && !plan.is_noop() {
            let notes = connectors.notes_on_users(plan, context, slot, slots);
            plan.notes.extend(notes);
        }
        plan.notes.extend(connectors.notes_on_unseen());
        Ok(connectors.has_certain_user(context, slot, slots))
    }

    /// Lists the slots of the whole database, because the slot itself may not exist before an undo.
    fn list(&self, look: &Look) -> Result<Listing, Problem> {
        slots::listing(&self.address.with_path(self.address.part(0)), look)
    }

    /// As [`Self::list`], with the subscriptions that write into this server.
    fn list_with_subscriptions(&mut self, mut look: Look) -> Result<Listing, Problem> {
        let mut refusal = None;
        match self.database.statistics(&look.server) {
            Ok(statistics) => look.server.statistics = statistics,
            Err(problem) => refusal = Some(problem),
        }
        let mut listing = self.list(&look)?;
        listing.unseen.extend(refusal);
        Ok(listing)
    }

    fn move_slot(&mut self, reader: &Reader, target: &Target) -> Result<(), Problem> {
        let way = self.way.take().ok_or_else(|| Problem::other("there is no plan"))?;
        match way {
            Way::Stay => Ok(()),
            Way::Advance(to) => self.database.advance(reader.address.name(), to),
            Way::FromKeeper(keeper) => self.replace_with_keeper(reader, target, &keeper),
        }
    }

    /// Takes a slot back: drops it, copies the keeper to its name, and sets the options that a copy lacks.
    fn replace_with_keeper(&mut self, reader: &Reader, target: &Target, keeper: &str) -> Result<(), Problem> {
        let name = reader.address.name();

        // Nothing brings a dropped slot back. Planning again fails if the keeper became invalid while the
        // user read the plan.
        let look = self.database.look()?;
        plan::plan(&look, reader, target)?;

        let slot = look.slot(&reader.address);
        if slot.is_some() {
            self.database.drop_slot(name)?;
        }

        // The application may have created the slot again with another plugin, which the slot must keep.
        let plugin = slot.and_then(|slot| slot.plugin.as_deref());
        if let Err(problem) = self.database.copy_slot(keeper, name, plugin) {
            let keeper_plugin =
                look.slot(&reader.address.sibling(keeper)).and_then(|keeper| keeper.plugin.as_deref());
            let remedy = match plugin {
                // Another undo would not know the plugin of the slot that is gone.
                Some(plugin) if keeper_plugin != Some(plugin) => {
                    format!(
                        "run select pg_copy_logical_replication_slot('{keeper}', '{name}', false, '{plugin}')"
                    )
                }
                _ => "run this command again".to_owned(),
            };
            let message =
                format!("the slot is dropped, but {keeper} still has its position; {remedy}: {problem}");
            return Err(Problem { message, ..problem });
        }

        let Some(command) = SlotOptions::to_restore(&look, reader, target).command(name) else {
            return Ok(());
        };
        if let Err(mut problem) = self.database.send_replication_command(&command) {
            if self.has_promised_options {
                problem.cause = Cause::Incomplete;
            }
            return Err(
                problem.about(format!("the slot lacks its options; {}", options::manual_advice(&command)))
            );
        }
        Ok(())
    }
}
