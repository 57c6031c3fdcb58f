//! Which groups and readers an operation is about.
//!
//! A *reader* is whatever keeps positions under one name, such as a group, a slot or a subscription. An
//! *address* is its URL.

mod lanes;
mod unused;

use std::collections::BTreeSet;

use milepost_client::groups::{self, GroupDescription, GroupKind, GroupListing, ListFilter, Listed};
use milepost_client::history::is_milepost;
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::collect;
use milepost_kafka_admin::history::offsets_log::TOPIC;
use milepost_positions::{Activity, Reader};
use milepost_records::connect_protocol::PROTOCOL_TYPE;
use regex::Regex;

use crate::addresses::is_kafka;
use crate::pipeline::{Pipeline, check_groups};
use crate::{Code, Error, Remark, Session, quote};

pub use lanes::Lanes;

/// States in which a group has no members.
const IDLE: [&str; 2] = ["Empty", "Dead"];

/// Selects groups by their properties.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The pattern that a group's name must match.
    pub pattern: Option<Regex>,
    /// The pattern that a group's name must not match.
    pub exclusion: Option<Regex>,
    /// The states that a group may have; any if empty.
    pub state: Vec<String>,
    /// The types that a group may have; any if empty.
    pub kind: Vec<String>,
    /// Whether only groups without members are selected.
    pub idle: bool,
}

/// Groups or addresses, given by name or selected by filters.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Names of groups, or addresses. Filters select below an address.
    pub names: Vec<String>,
    /// Whether all groups are selected.
    pub all: bool,
    /// The properties that the groups must have.
    pub filter: Filter,
    /// The time for which the groups must have had neither members nor commits.
    pub unused_for_ms: Option<i64>,
}

impl Filter {
    /// A text that is the same for equal filters, in every release.
    pub(crate) fn key(&self) -> String {
        let Self { pattern, exclusion, state, kind, idle } = self;
        let patterns = [pattern, exclusion].map(|regex| regex.as_ref().map(Regex::as_str));
        serde_json::json!([patterns, state, kind, idle]).to_string()
    }

    /// Lists the selected groups.
    pub fn list(&self, cluster: &mut Cluster) -> Result<Listed, ClientError> {
        self.list_with(cluster, |_, _| Ok(()))
    }

    /// Lists the selected groups, and passes their names to `take` as [`groups::list_with`] does. A group
    /// that gets a member meanwhile may be passed, and yet be missing in a list of idle groups.
    pub fn list_with<E: From<ClientError>>(
        &self,
        cluster: &mut Cluster,
        mut take: impl FnMut(&mut Cluster, &[&str]) -> Result<(), E>,
    ) -> Result<Listed, E> {
        let trimmed = |names: &[String]| names.iter().map(|name| name.trim().to_owned()).collect();
        let filter = ListFilter { states: trimmed(&self.state), kinds: self.kinds_asked() };
        let mut taken = BTreeSet::new();
        let mut listed = groups::list_with(cluster, &filter, E::from, |cluster, groups| {
            let selected = groups.iter().filter(|group| self.takes(group));
            let names: Vec<&str> = selected.map(|group| group.group.as_str()).collect();
            taken.extend(names.iter().map(|name| (*name).to_owned()));
            take(cluster, &names)
        })?;
        listed.groups.retain(|_, group| self.takes(group));

        // A group may have lost its last member between the two lists.
        let late: Vec<&str> =
            listed.groups.keys().filter(|name| !taken.contains(*name)).map(String::as_str).collect();
        if !late.is_empty() {
            take(cluster, &late)?;
        }
        Ok(listed)
    }

    /// Returns the types to request from brokers. To a broker, the groups of Connect workers are classic
    /// groups.
    fn kinds_asked(&self) -> Vec<String> {
        let kinds = self.kind.iter().map(|kind| kind.trim());
        kinds
            .map(|kind| if is_connect(kind) { GroupKind::Classic.name() } else { kind })
            .map(str::to_owned)
            .collect()
    }

    /// Whether a listed group has the wanted type and name, and is idle if it must be. The brokers have
    /// filtered by state already.
    fn takes(&self, group: &GroupListing) -> bool {
        let has_kind = |kind: &String| {
            let kind = kind.trim();
            if is_connect(kind) {
                group.kind == Some(GroupKind::Classic) && group.protocol_type == PROTOCOL_TYPE
            } else {
                group.kind == Some(GroupKind::from_name(kind))
            }
        };
        (self.kind.is_empty() || self.kind.iter().any(has_kind))
            && self.takes_name(&group.group)
            && (!self.idle || has_no_members(group))
    }

    /// Whether the patterns and `idle` select a reader. The patterns apply to the last part of its address.
    pub fn takes_reader(&self, reader: &Reader) -> bool {
        self.takes_name(reader.address.name())
            && (!self.idle || matches!(reader.activity, Activity::Idle | Activity::SeemsIdle))
    }

    /// Whether the filter selects a group that no longer exists. It has no type, and counts as idle, because
    /// Kafka removes only groups without members.
    pub(crate) fn takes_gone_group(&self, name: &str) -> bool {
        let is_idle = |state: &String| IDLE.iter().any(|idle| idle.eq_ignore_ascii_case(state.trim()));
        let takes_state = self.state.is_empty() || self.state.iter().any(is_idle);
        takes_state && self.kind.is_empty() && self.takes_name(name)
    }

    /// Warns if the exclusion matches none of these names. The change then reaches what it should spare.
    pub(crate) fn warn_of_unmatched_exclusion<'a>(
        &self,
        session: &Session,
        mut names: impl Iterator<Item = &'a str>,
    ) {
        let Some(exclusion) = &self.exclusion else { return };
        if names.any(|name| exclusion.is_match(name)) {
            return;
        }
        let message = format!("--exclude {} leaves out no group", quote::quoted(exclusion.as_str()));
        let remedy = "it takes one regular expression, such as '^(billing|audit)$'";
        session.warn(Remark::manual(Code::UnmatchedExclusion, message, remedy));
    }

    fn takes_name(&self, name: &str) -> bool {
        let is_excluded = self.exclusion.as_ref().is_some_and(|exclusion| exclusion.is_match(name));
        !is_excluded && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))
    }

    fn is_given(&self) -> bool {
        self.pattern.is_some()
            || self.exclusion.is_some()
            || !self.state.is_empty()
            || !self.kind.is_empty()
            || self.idle
    }
}

impl Selection {
    /// Selects one group or address.
    pub fn named(name: &str) -> Self {
        Self { names: vec![name.to_owned()], ..Self::default() }
    }

    /// Whether the selection has anything other than names.
    pub fn has_filters(&self) -> bool {
        self.all || self.filter.is_given() || self.unused_for_ms.is_some()
    }

    /// Whether an exclusion is the only filter.
    pub(crate) fn only_excludes(&self) -> bool {
        let mut without_exclusion = self.clone();
        without_exclusion.filter.exclusion.take().is_some() && !without_exclusion.has_filters()
    }

    /// Returns the addresses that the names stand for, or `None` for groups of one Kafka cluster. Below
    /// addresses, it refuses the filters that only Kafka's groups have.
    pub fn pipeline(&self, session: &Session) -> Result<Option<Pipeline>, Error> {
        let pipeline = Pipeline::resolve(session, &self.names)?;
        if pipeline.is_some() {
            refuse(&[
                ("--state", !self.filter.state.is_empty()),
                ("--type", !self.filter.kind.is_empty()),
                ("--unused-for", self.unused_for_ms.is_some()),
            ])?;
        } else if self.all {
            self.check()?;
        }
        Ok(pipeline)
    }

    /// For an operation that knows only Kafka: returns the session of the cluster, and the selection
    /// within it.
    pub fn resolve_groups(&self, session: &Session) -> Result<(Session, Self), Error> {
        // Beside filters, a single `kafka://HOST` without a group names the cluster in which they select.
        if self.has_filters()
            && self.is_one_name()
            && let Some(pipeline) = Pipeline::resolve(session, &self.names)?
            && let [address] = &pipeline.addresses[..]
            && is_kafka(address)
            && address.path.is_empty()
        {
            return Ok((pipeline.kafka_session(address), Self { names: Vec::new(), ..self.clone() }));
        }
        check_groups(session, &self.names)?;
        self.check()?;
        Ok((session.clone(), self.clone()))
    }

    /// Makes the first round trip of a command that changes nothing, with [`Cluster::locate`]. It finds what
    /// the selection needs, and these topics.
    pub fn locate(&self, cluster: &mut Cluster, topics: &[&str]) -> Result<(), ClientError> {
        let mut topics = BTreeSet::from_iter(topics.iter().copied());
        // Only Kafka's list of groups needs that topic.
        if !self.is_by_name() && !is_milepost(cluster)? {
            topics.insert(TOPIC);
        }
        let names: BTreeSet<&str> = self.names.iter().map(String::as_str).collect();
        cluster.locate(&Vec::from_iter(names), &Vec::from_iter(topics))
    }

    /// Lists the groups that the filters select.
    pub fn list(&self, session: &Session, cluster: &mut Cluster) -> Result<Listed, Error> {
        self.list_with(session, cluster, |_, _| Ok(()))
    }

    /// As [`Selection::list`], and passes the names to `take` as [`Filter::list_with`] does.
    pub fn list_with<E: From<ClientError> + From<Error>>(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        mut take: impl FnMut(&mut Cluster, &[&str]) -> Result<(), E>,
    ) -> Result<Listed, E> {
        let Some(unused_for_ms) = self.unused_for_ms else { return self.filter.list_with(cluster, take) };
        let mut listed = self.filter.list(cluster)?;
        unused::keep(session, cluster, unused_for_ms, &mut listed)?;
        take(cluster, &listed.groups.keys().map(String::as_str).collect::<Vec<_>>())?;
        Ok(listed)
    }

    /// Returns the names of the selected groups in order, and the errors of brokers that did not list theirs.
    pub fn names(
        &self,
        session: &Session,
        cluster: &mut Cluster,
    ) -> Result<(Vec<String>, Vec<ClientError>), Error> {
        self.names_with(session, cluster, |_, _| Ok(()))
    }

    /// As [`Selection::names`]. If the groups are listed, `take` gets them as in [`Filter::list_with`].
    pub(crate) fn names_with(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        take: impl FnMut(&mut Cluster, &[&str]) -> Result<(), Error>,
    ) -> Result<(Vec<String>, Vec<ClientError>), Error> {
        self.check()?;
        if !self.is_by_name() && !self.has_filters() {
            return Err(Error::Usage("no group given; name it, or use --all for all groups".to_owned()));
        }
        if !self.is_by_name() {
            let listed = self.list_with(session, cluster, take)?;
            if listed.is_unconfirmed {
                session.note("your ACLs cover only some groups, so the list may be incomplete; name the groups to be sure");
            }
            return Ok((listed.groups.into_keys().collect(), listed.refused));
        }
        Ok(self.names_or_all(cluster)?)
    }

    /// As [`Selection::names`], and warns of an exclusion that matches no group of the cluster.
    pub(crate) fn names_to_change(
        &self,
        session: &Session,
        cluster: &mut Cluster,
    ) -> Result<(Vec<String>, Vec<ClientError>), Error> {
        let selected = self.names(session, cluster)?;
        if self.filter.exclusion.is_some() {
            let all = Filter::default().list(cluster)?;
            self.filter.warn_of_unmatched_exclusion(session, all.groups.keys().map(String::as_str));
        }
        Ok(selected)
    }

    /// As [`Selection::names`], but without its checks and without `unused_for_ms`. If there are no names or
    /// filters, it selects all groups.
    pub fn names_or_all(
        &self,
        cluster: &mut Cluster,
    ) -> Result<(Vec<String>, Vec<ClientError>), ClientError> {
        if self.is_by_name() {
            let mut names = self.names.clone();
            names.sort();
            names.dedup();
            return Ok((names, Vec::new()));
        }
        let listed = self.filter.list(cluster)?;
        Ok((listed.groups.into_keys().collect(), listed.refused))
    }

    /// Refuses names together with filters.
    pub fn check(&self) -> Result<(), Error> {
        if self.is_by_name() && self.has_filters() {
            return Err(Error::Usage("give group names or filters, not both".to_owned()));
        }
        Ok(())
    }

    /// Describes the groups in order, some hundred at a time. Returns errors for groups that it could not
    /// describe and for named groups that do not exist; `each` gets the latter too, as the cluster describes
    /// them.
    pub fn describe(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        mut each: impl FnMut(&mut Cluster, &str, &GroupDescription),
    ) -> Result<Vec<Reason>, Error> {
        let (names, refused) = self.names(session, cluster)?;
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut errors: Vec<Reason> = refused.iter().map(Reason::from).collect();
        collect::ask_in_parts(cluster, &names, groups::describe, Error::from, |cluster, descriptions| {
            for (name, description) in descriptions {
                match description {
                    Ok(known) => {
                        if !known.exists() && self.is_by_name() {
                            errors.push(Reason::no_such_group(&name));
                        }
                        each(cluster, &name, &known);
                    }
                    Err(error) => errors.push(Reason::from(error).with_subject(&name)),
                }
            }
            Ok(())
        })?;
        Ok(errors)
    }

    /// Says why a listing of the selected groups is empty.
    pub fn why_empty(&self) -> &'static str {
        if self.filter.is_given() || self.unused_for_ms.is_some() {
            "no group matches the filters"
        } else if self.is_by_name() {
            "the cluster lists no such group"
        } else {
            "the cluster lists no groups"
        }
    }

    /// Whether exactly one group is given by name.
    pub fn is_one_name(&self) -> bool {
        self.names.len() == 1
    }

    /// Whether groups are given by name, so that a missing one is an error.
    pub fn is_by_name(&self) -> bool {
        !self.names.is_empty()
    }
}

/// Whether the state of a group means that it has no members.
fn has_no_members(group: &GroupListing) -> bool {
    group.state.as_deref().is_some_and(|state| IDLE.contains(&state))
}

/// Whether a `--type` means the groups of Kafka Connect workers.
fn is_connect(kind: &str) -> bool {
    kind.eq_ignore_ascii_case(PROTOCOL_TYPE)
}

/// Refuses the first given one of these flags, which have a meaning only for Kafka's groups. Each pair has a
/// flag and whether it is given.
pub fn refuse(flags: &[(&str, bool)]) -> Result<(), Error> {
    match flags.iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => Err(Error::Usage(format!(
            "{flag} applies only to Kafka's groups; leave it out, or name the cluster with --bootstrap"
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_is_gone_counts_as_one_without_members() {
        let takes = |state: &str| {
            Filter { state: vec![state.to_owned()], ..Filter::default() }.takes_gone_group("billing")
        };
        assert_eq!(["Empty", "dead", "Stable"].map(takes), [true, true, false]);
    }
}
