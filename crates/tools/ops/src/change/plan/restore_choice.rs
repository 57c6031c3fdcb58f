//! Chooses what a restore takes from its snapshot: groups of one Kafka cluster, or readers of other systems.

use std::collections::BTreeSet;

use milepost_kafka_admin::snapshot::Snapshot;
use milepost_positions::Saved;

use crate::addresses::{self, is_address, is_kafka, is_other_system};
use crate::pipeline::{KafkaGroups, Pipeline, check_groups, kafka_groups};
use crate::{Error, Session};

/// What a restore moves.
pub(super) enum Chosen {
    /// Without names, these are all groups that the snapshot has in the cluster.
    Groups(Box<KafkaGroups>),
    Readers(Vec<Saved>),
}

/// Finds what the names mean in a snapshot. Without names, it chooses everything.
pub(super) fn choose(session: &Session, snapshot: &Snapshot, names: &[String]) -> Result<Chosen, Error> {
    // A `kafka://` address also finds a group that was saved by name, or under another host.
    if names.iter().any(|name| is_address(name))
        && let Some(groups) = named_by_address(session, names)?
    {
        return Ok(Chosen::Groups(Box::new(groups)));
    }
    if snapshot.readers.is_empty() {
        check_groups(session, names)?;
        return Ok(Chosen::Groups(Box::new(KafkaGroups { session: session.clone(), names: names.to_vec() })));
    }

    // Beside `--bootstrap`, the name of a saved Kafka group means the group at those brokers.
    let names_brokers = session.bootstrap.as_deref().is_some_and(|text| !is_other_system(text));
    let is_saved_group = |name: &String| {
        snapshot.readers.iter().any(|saved| is_kafka(&saved.address) && saved.address.name() == name)
    };
    if names_brokers && !names.is_empty() && names.iter().all(is_saved_group) {
        return Ok(Chosen::Groups(Box::new(KafkaGroups { session: session.clone(), names: names.to_vec() })));
    }

    let readers = named_readers(&snapshot.readers, names)?;
    let Some(group) = readers.iter().find(|saved| is_kafka(&saved.address)) else {
        return Ok(Chosen::Readers(readers));
    };
    check_one_server(&readers)?;

    let mut session = session.clone();
    if !names_brokers {
        session = Pipeline::with(&session, Vec::new())?.kafka_session(&group.address);
    }
    // A group that nobody has named is left out if it cannot be restored.
    let mut groups = Vec::new();
    if !names.is_empty() {
        groups.extend(readers.iter().map(|saved| saved.address.name().to_owned()));
    }
    Ok(Chosen::Groups(Box::new(KafkaGroups { session, names: groups })))
}

/// Returns the groups that `kafka://HOST/GROUP` names, or the cluster that a single `kafka://HOST` names.
fn named_by_address(session: &Session, names: &[String]) -> Result<Option<KafkaGroups>, Error> {
    if let Some(pipeline) = Pipeline::resolve(session, names)?
        && let [address] = &pipeline.addresses[..]
        && is_kafka(address)
        && address.path.is_empty()
    {
        return Ok(Some(KafkaGroups { session: pipeline.kafka_session(address), names: Vec::new() }));
    }
    kafka_groups(session, names)
}

/// Returns the saved readers that the names select, or all without names. A name is an address, or its last
/// part.
fn named_readers(readers: &[Saved], names: &[String]) -> Result<Vec<Saved>, Error> {
    if names.is_empty() {
        return Ok(readers.to_vec());
    }

    let mut indexes = BTreeSet::new();
    for name in names {
        let address = if is_address(name) { Some(addresses::parse(name)?) } else { None };
        let is_meant = |saved: &Saved| match &address {
            Some(address) => saved.address.is_within(address),
            None => saved.address.name() == name,
        };
        let found: Vec<usize> = (0..readers.len()).filter(|index| is_meant(&readers[*index])).collect();
        if found.is_empty() {
            return Err(Error::Failed(format!("the snapshot has no reader {name}")));
        }
        indexes.extend(found);
    }
    Ok(indexes.into_iter().map(|index| readers[index].clone()).collect())
}

/// Refuses Kafka groups beside readers of another server.
fn check_one_server(readers: &[Saved]) -> Result<(), Error> {
    let servers: BTreeSet<String> = readers.iter().map(|saved| saved.address.server()).collect();
    if servers.len() == 1 {
        return Ok(());
    }
    Err(Error::Usage(format!(
        "a restore changes one Kafka cluster, or only other systems; repeat the command for each server, \
         with its address or its readers after the snapshot: {}",
        Vec::from_iter(servers).join(" ")
    )))
}
