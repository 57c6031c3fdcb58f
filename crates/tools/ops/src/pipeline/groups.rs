//! Turns `kafka://HOST/GROUP` into a name and brokers, so that a group has one plan and one output however it
//! is written.

use milepost_positions::Address;
use milepost_systems::kafka;

use super::Pipeline;
use crate::addresses::{is_address, is_kafka, only_kafka, parse};
use crate::{Error, Session};

/// Groups of one Kafka cluster.
pub struct KafkaGroups {
    /// The session that reaches the cluster.
    pub session: Session,
    /// The names of the groups.
    pub names: Vec<String>,
}

/// Returns the groups behind addresses that each name one group, all in the same Kafka cluster. Returns
/// `None` for other addresses, and for names that are groups of the session's cluster already.
pub fn kafka_groups(session: &Session, names: &[String]) -> Result<Option<KafkaGroups>, Error> {
    let Some(pipeline) = Pipeline::resolve_each(session, names)? else { return Ok(None) };
    let Some(first) = pipeline.addresses.first() else { return Ok(None) };
    let is_group_there = |address: &Address| {
        is_kafka(address) && !address.path.is_empty() && kafka::bootstrap(address) == kafka::bootstrap(first)
    };
    if first.hosts.is_empty() || !pipeline.addresses.iter().all(is_group_there) {
        return Ok(None);
    }

    let names: Vec<String> = pipeline.addresses.iter().map(|address| address.name().to_owned()).collect();
    // Printed commands must lead to these brokers too, whatever the environment says by then.
    let session = pipeline.kafka_session(first).pinned(kafka::bootstrap(first));
    Ok(Some(KafkaGroups { session, names }))
}

/// Returns the group that a name means beside `--bootstrap`. It refuses the address of a group at other
/// brokers.
pub fn group_at_brokers(brokers: &str, name: &str) -> Result<String, Error> {
    if !name.starts_with("kafka://") {
        return Ok(name.to_owned());
    }
    let address = parse(name)?;
    check_one_group(&address)?;

    let in_flag = milepost_client::Address::parse_list(brokers)?;
    let in_address = milepost_client::Address::parse_list(&kafka::bootstrap(&address))?;
    if in_address.iter().any(|broker| !in_flag.contains(broker))
        || in_flag.iter().any(|broker| !in_address.contains(broker))
    {
        return Err(Error::Usage(format!(
            "{address} names other brokers than --bootstrap {brokers}; leave out --bootstrap, or give only the group's name"
        )));
    }
    Ok(address.name().to_owned())
}

/// For an operation that knows only the groups of one Kafka cluster: refuses the addresses that
/// [`kafka_groups`] has left.
pub fn check_groups(session: &Session, names: &[impl AsRef<str>]) -> Result<(), Error> {
    for name in names.iter().map(AsRef::as_ref).filter(|name| is_address(name)) {
        let Some(pipeline) = Pipeline::resolve(session, &[name.to_owned()])? else { continue };
        let address = &pipeline.addresses[0];
        if !is_kafka(address) {
            return Err(only_kafka(name));
        }
        check_one_group(address)?;
        return Err(Error::Usage(format!(
            "{address} is not in the cluster of all other groups; run one command for each cluster"
        )));
    }
    Ok(())
}

fn check_one_group(address: &Address) -> Result<(), Error> {
    if address.hosts.is_empty() || address.path.is_empty() {
        return Err(Error::Usage(format!("{address} names no group; write kafka://HOST:PORT/GROUP")));
    }
    Ok(())
}
