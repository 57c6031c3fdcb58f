//! Plans the deletion of groups, of some of their offsets, or of keepers.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo. The `forgets` of a plan are the offsets that it deletes.

use milepost_client::TopicPartition;
use milepost_kafka_admin::plan::Deletion;
use milepost_kafka_admin::plan::delete_offsets::{self, Choice};
use milepost_kafka_admin::{GroupFacts, Reason, TopicFilter, gather, shown_name};

use super::filtered::{self, Wants};
use crate::addresses::has_stored_offsets;
use crate::change::deletion::{GroupDeletion, warn_of_hidden_offsets};
use crate::change::gathering;
use crate::change::groups::GroupChange;
use crate::change::keepers::KeeperRelease;
use crate::change::readers::ReaderChange;
use crate::change::{Options, Prepared};
use crate::log::Kind;
use crate::pipeline::{Pipeline, check_groups};
use crate::select::{self, Lanes, Selection};
use crate::{Error, Session};

/// Plans `group delete`. In Kafka it deletes groups, and in other systems it releases only keepers.
pub(super) fn plan(session: &Session, selection: &Selection, options: &Options) -> Result<Prepared, Error> {
    if let Some(mut pipeline) = filtered::pipeline(session, selection)? {
        if selection.has_filters() {
            pipeline.addresses = filtered::readers(&pipeline, selection, Lanes::default(), Wants::Keepers)?;
        }
        if let Some(address) = pipeline.addresses.iter().find(|address| has_stored_offsets(address)) {
            return Err(Error::Usage(format!(
                "{address} is not a keeper, and by address milepost deletes only those; `milepost group delete-offsets` lets it start over"
            )));
        }
        return Ok(Prepared::new(session, options, Kind::Delete, KeeperRelease::plan(pipeline)?));
    }
    let (session, selection) = selection.resolve_groups(session)?;
    Ok(Prepared::new(&session, options, Kind::Delete, GroupDeletion::plan(&session, &selection)?))
}

/// Plans `group delete-offsets`, for a Kafka group or for a reader that stores offsets itself, such as a
/// connector.
pub(super) fn plan_offsets(
    session: &Session,
    name: &str,
    choice: &Choice,
    deletion: Deletion,
    options: &Options,
) -> Result<Prepared, Error> {
    if let Some(pipeline) = Pipeline::resolve(session, &[name.to_owned()])?
        && has_stored_offsets(&pipeline.addresses[0])
    {
        select::refuse(&[
            ("--unsubscribed", choice.unsubscribed.is_some()),
            ("--gone", choice.gone.is_some()),
            ("--rebuild", deletion == Deletion::WithGroup),
        ])?;
        let change =
            ReaderChange::plan_with(&pipeline, options, |adapter, reader| adapter.plan_deletion(reader))?;
        return Ok(Prepared::new(session, options, Kind::DeleteOffsets, change));
    }

    options.check_for_groups()?;
    check_groups(session, &[name])?;
    if choice.named.is_empty() && choice.unsubscribed.is_none() && choice.gone.is_none() {
        return Err(Error::Usage(
            "specify which offsets to delete: --topic, --unsubscribed or --gone".to_owned(),
        ));
    }
    let (mut cluster, gathered) = gathering::one_group(session, name, &[])?;
    let group = gathered.group(name);
    gather::check_writable(group)?;
    if let Some(absence) = group.absence() {
        return Err(absence.into());
    }

    let plan = delete_offsets::plan(group, choice, deletion)?;
    if plan.forgets.is_empty() && plan.left_out.is_empty() {
        return Err(Error::Failed(format!("{}: the group has no such committed offsets", shown_name(name))));
    }
    let partitions = group.partitions.iter().map(|facts| &facts.partition).collect();
    TopicFilter::check_used(&options.topics, &partitions).map_err(Error::Usage)?;
    if deletion == Deletion::ByPartition
        && plan.forgets.iter().any(|(partition, _)| is_gone(group, partition))
    {
        session.note(
            "brokers usually refuse to delete offsets of topics that do not exist; if this fails, use --rebuild",
        );
    }
    if deletion == Deletion::WithGroup {
        warn_of_hidden_offsets(session, &mut cluster, &[group])?;
    }

    let change = GroupChange::new(session, cluster, gathered, vec![plan])?;
    Ok(Prepared::new(session, options, Kind::DeleteOffsets, change))
}

/// Whether a partition in which the group has an offset no longer exists.
fn is_gone(group: &GroupFacts, partition: &TopicPartition) -> bool {
    let facts = group.partitions.iter().find(|facts| facts.partition == *partition);
    facts.is_some_and(|facts| facts.log.as_ref().is_err_and(Reason::is_gone))
}
