//! Finds the publisher of a subscription among the servers of a command.
//!
//! A subscription names its publisher only to a superuser, together with the password. So the rules match by
//! the name of the slot. Only advice that changes a subscription's position needs [`subscriptions_to`].

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use milepost_positions::Listing;

use super::hosts::{self, LOCALHOST, normalize_host};
use super::replication::primary_facts;
use super::slots::{SlotSummary, Subscription};
use super::{ALIAS, SYSTEM, ServerFacts};

/// The primaries of one look by host and port, with all that their addresses have shown.
pub(super) struct Primaries(BTreeMap<(String, u16), ServerFacts>);

impl Primaries {
    pub(super) fn new(listings: &[Listing]) -> Self {
        let mut servers: BTreeMap<_, ServerFacts> = BTreeMap::new();
        for facts in listings.iter().filter(|listing| listing.system == SYSTEM.name).filter_map(primary_facts)
        {
            match servers.entry((facts.host.clone(), facts.port)) {
                Entry::Occupied(known) => known.into_mut().server.tables.extend(facts.server.tables),
                Entry::Vacant(new) => {
                    new.insert(facts);
                }
            }
        }
        Self(servers)
    }

    /// Returns the slots from which a subscription could read, each with its server.
    pub(super) fn slots_for<'a>(
        &'a self,
        subscriber: &'a ServerFacts,
        subscription: &'a Subscription,
    ) -> impl Iterator<Item = (&'a ServerFacts, &'a SlotSummary)> {
        self.0.values().filter_map(move |server| {
            let slot = server.logical_slots.get(subscription.slot.as_ref()?)?;
            // In a cascade, the subscriber's own database can have a slot of that name for the next
            // subscriber.
            let is_own = is_same_server(server, subscriber) && slot.database == subscription.database;
            if is_own { None } else { Some((server, slot)) }
        })
    }

    /// Returns the subscription that names a slot, with its server, if exactly one does.
    pub(super) fn subscription_of(&self, slot: &str) -> Option<(&ServerFacts, &Subscription)> {
        let all = self.0.values().flat_map(|facts| {
            facts.server.statistics.subscriptions.iter().map(move |subscription| (facts, subscription))
        });
        only(all.filter(|(_, subscription)| subscription.slot.as_deref() == Some(slot)))
    }

    /// Returns the server and the slot from which a subscription reads, unless the names leave a doubt.
    pub(super) fn publisher_of<'a>(
        &'a self,
        subscriber: &'a ServerFacts,
        subscription: &'a Subscription,
    ) -> Option<(&'a ServerFacts, &'a SlotSummary)> {
        self.subscription_of(subscription.slot.as_ref()?)?;
        only(self.slots_for(subscriber, subscription))
    }
}

/// Returns the subscriptions in these listings that certainly connect to the server of `slots`. The name of a
/// slot does not show that, because each server of a cascade can have a slot of the same name.
pub(super) fn subscriptions_to(slots: &Listing, listings: &[Listing]) -> Vec<Subscription> {
    let Some(publisher) = slots.native.get::<ServerFacts>() else { return Vec::new() };

    let mut aliases = Vec::new();
    for listing in listings.iter().filter(|listing| listing.system == SYSTEM.name) {
        if let Some(list) = listing.address.option(ALIAS)
            && listing.native.get::<ServerFacts>().is_some_and(|facts| is_same_server(&facts, &publisher))
        {
            aliases.extend(hosts::in_list(list));
        }
    }

    let mut subscriptions = Vec::new();
    for subscriber in Primaries::new(listings).0.into_values() {
        for subscription in subscriber.server.statistics.subscriptions {
            let Some(named @ (host, port)) = &subscription.publisher else { continue };
            // The localhost of a subscription is the subscriber's own machine.
            let machine = if host == LOCALHOST { normalize_host(&subscriber.host) } else { host.clone() };
            let is_as_reached = machine == normalize_host(&publisher.host) && *port == publisher.port;
            if is_as_reached || aliases.contains(named) {
                subscriptions.push(subscription);
            }
        }
    }
    subscriptions
}

pub(super) fn is_same_server(left: &ServerFacts, right: &ServerFacts) -> bool {
    left.host == right.host && left.port == right.port
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    if items.next().is_some() { None } else { Some(first) }
}
