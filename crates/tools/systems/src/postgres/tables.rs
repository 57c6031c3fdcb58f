//! Compares the tables of a subscription with those of its publications.

use std::collections::BTreeSet;

use milepost_positions::rules::{Alarm, Rule, RuleInfo, Severity};
use milepost_positions::{Address, Cause, Problem};

use super::publishers::Primaries;
use super::requests::Database;
use super::slots::{Look, Subscription};
use super::subscriptions::{each_subscription, quote_identifier};
use super::{SYSTEM, ServerFacts};
use crate::{Context, System};

/// The most databases of a server whose tables one look reads. Each costs a connection.
const DATABASES_MAX: usize = 32;
/// The most tables that a finding names.
const NAMED_TABLES_MAX: usize = 5;
const COMPARE_BY_HAND: &str =
    "compare the publisher's pg_publication_tables with the subscriber's pg_subscription_rel";

/// Adds the tables of the address's publishers and subscribers to a look. Returns what could not be read.
pub(super) fn read(
    look: &mut Look,
    connected: &mut Database,
    address: &Address,
    context: &Context,
) -> Vec<Problem> {
    let mut problems = Vec::from_iter(check_version(look, connected, address).err());
    for (index, name) in databases_to_compare(look, address, context).into_iter().enumerate() {
        if index == DATABASES_MAX {
            let message =
                format!("the replicated tables of the databases from {name} on; give their addresses");
            problems.push(Problem::other(message));
            break;
        }

        // PostgreSQL shows tables only to a connection to their own database.
        let tables = if address.part(0).is_some() {
            connected.tables()
        } else {
            Database::new(&address.with_path([&name]), context).and_then(|mut database| database.tables())
        };
        match tables {
            Ok(tables) => {
                look.server.tables.insert(name, tables);
            }
            Err(problem) => {
                let is_unreachable = problem.cause == Cause::Unreachable;
                problems.push(problem.about(format!("the replicated tables of {name} are unknown")));
                // Each further database could cost a timeout too.
                if is_unreachable {
                    break;
                }
            }
        }
    }
    problems
}

/// Fails if the address has subscriptions that no rule can examine.
fn check_version(look: &Look, connected: &mut Database, address: &Address) -> Result<(), Problem> {
    let names = connected.unchecked_subscribers(&look.server);
    let mut names = names.map_err(|problem| problem.about("the subscriptions are unknown"))?;
    names.retain(|name| address.part(0).is_none_or(|selected| selected == name));
    if names.is_empty() {
        return Ok(());
    }
    Err(Problem::other(format!(
        "the tables and errors of the subscriptions in {}, which needs PostgreSQL 15; read the subscriber's log, and \
         {COMPARE_BY_HAND}",
        names.join(", ")
    )))
}

/// Returns the databases of an address that may be one side of a subscription whose other side is in sight.
fn databases_to_compare(look: &Look, address: &Address, context: &Context) -> BTreeSet<String> {
    let subscriptions = &look.server.statistics.subscriptions;
    let is_postgres =
        |other: &Address| System::for_address(other).is_ok_and(|system| system.name == SYSTEM.name);
    let may_show_both_sides = address.part(0).is_none() && !subscriptions.is_empty();
    if !may_show_both_sides && !context.related.iter().any(is_postgres) {
        return BTreeSet::new();
    }

    let slots = look.slots.iter().filter(|slot| slot.plugin.as_deref() == Some("pgoutput"));
    let mut names: BTreeSet<String> = slots.filter_map(|slot| slot.database.clone()).collect();
    names.extend(subscriptions.iter().map(|subscription| subscription.database.clone()));
    names.retain(|name| address.part(0).is_none_or(|selected| selected == name));
    names
}

pub(super) const TABLE_UNSUBSCRIBED: Rule = Rule {
    info: RuleInfo {
        id: "table-unsubscribed",
        severity: Severity::Warning,
        exceptions: &[(
            Severity::Notice,
            "if it cannot be checked, because the name of the slot is not unique",
        )],
        needs: None,
        finds: "with the publisher and the subscriber in the same command: a subscription lacks a table of its publications",
        why: "the subscriber drops every change of that table, without an error and without lag",
        fix: "create the table on the subscriber, and run ALTER SUBSCRIPTION with REFRESH PUBLICATION, which copies its rows",
    },
    is_loss: false,
    check: |listing, survey| {
        let primaries = Primaries::new(survey.listings);
        each_subscription(listing, |subscriber, subscription| {
            unsubscribed(subscriber, subscription, &primaries)
        })
    },
};

/// Says that a subscription was not checked, although its publisher may be in the command.
fn ambiguous_publisher(
    subscriber: &ServerFacts,
    subscription: &Subscription,
    primaries: &Primaries,
) -> Option<Alarm> {
    // Without any slot of that name, the user has not named the publisher, or `slot-missing` reports it.
    primaries.slots_for(subscriber, subscription).next()?;
    let message = format!(
        "not checked: the tables of the subscription {}, because several servers or subscriptions have a slot named {}",
        subscription.name,
        subscription.slot.as_ref()?
    );
    let fix = format!("run doctor with only this subscriber and its publisher, or {COMPARE_BY_HAND}");
    Some(Alarm::by_hand(Severity::Notice, message, fix))
}

fn unsubscribed(
    subscriber: &ServerFacts,
    subscription: &Subscription,
    primaries: &Primaries,
) -> Option<Alarm> {
    let name = &subscription.name;
    let Some((publisher, slot)) = primaries.publisher_of(subscriber, subscription) else {
        return ambiguous_publisher(subscriber, subscription, primaries);
    };
    let subscribed = &subscriber.server.tables.get(&subscription.database)?.subscribed;
    let all_published = &publisher.server.tables.get(&slot.database)?.published;
    let published =
        all_published.iter().filter(|table| subscription.publications.contains(&table.publication));
    let published_names: BTreeSet<&String> = published.clone().map(|table| &table.name).collect();

    let mut missing = BTreeSet::new();
    for table in published {
        // With `publish_via_partition_root`, the changes of a partition arrive under its ancestor's name.
        let comes_with_ancestor = table.ancestors.iter().any(|ancestor| published_names.contains(ancestor));
        if !comes_with_ancestor && !subscribed.contains(&(name.clone(), table.name.clone())) {
            missing.insert(table.name.as_str());
        }
    }
    if missing.is_empty() {
        return None;
    }

    let mut tables = Vec::from_iter(missing.iter().copied().take(NAMED_TABLES_MAX)).join(", ");
    if missing.len() > NAMED_TABLES_MAX {
        tables += &format!(" and {} more", missing.len() - NAMED_TABLES_MAX);
    }
    let message = format!(
        "the subscription {name} gets no rows of {tables}, which {}:{}/{} publishes",
        publisher.host, publisher.port, slot.database
    );
    let when = if subscription.is_enabled { "then" } else { "when the subscription is enabled again," };
    let fix = format!(
        "check that the subscriber has each table, without rows of the publisher; {when} run in its database \
         `ALTER SUBSCRIPTION {} REFRESH PUBLICATION`, which copies the rows. PostgreSQL refuses that with two_phase",
        quote_identifier(name)
    );
    Some(Alarm::by_hand(Severity::Warning, message, fix))
}
