//! The flags that select groups.

use clap::Args;
use milepost_admin::Reason;
use milepost_admin::collect::GROUPS_AT_ONCE;
use milepost_client::groups::{self, GroupDescription, GroupKind, GroupListing, ListFilter, Listed};
use milepost_client::{ClientError, Cluster};
use milepost_records::connect_protocol::PROTOCOL_TYPE;
use regex::Regex;

use super::unused::Unused;
use super::{readers, words};
use crate::cluster_flags::ClusterFlags;
use crate::failure::Failure;
use crate::pipeline::Pipeline;

/// Above the flags that select groups, in the help.
pub(super) const HEADING: &str = "Filter options";

/// Which groups are selected.
#[derive(Clone, Debug, Args)]
pub(crate) struct Filter {
    /// Only groups whose name matches this regular expression
    #[arg(long = "match", short = 'm', value_name = "REGEX", value_parser = pattern, help_heading = HEADING, hide_short_help = true)]
    pattern: Option<Regex>,
    /// Only groups in these states, such as Stable or Empty
    ///
    /// The states are Stable, Empty, Dead, PreparingRebalance, CompletingRebalance, Assigning, Reconciling and NotReady.
    #[arg(long, value_name = "STATE,STATE", value_delimiter = ',', value_parser = |name: &str| known(name, &STATES), help_heading = HEADING, hide_short_help = true)]
    state: Vec<String>,
    /// Only groups of these types: classic, consumer, share, streams
    ///
    /// `connect` selects the groups of Kafka Connect workers, which are classic groups.
    #[arg(long = "type", value_name = "TYPE,TYPE", value_delimiter = ',', value_parser = |name: &str| known(name, &KINDS), help_heading = HEADING, hide_short_help = true)]
    kind: Vec<String>,
    /// Only groups without members
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    idle: bool,
}

/// The states of groups of all kinds.
const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "Dead",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
];
const KINDS: [&str; 5] = ["classic", "consumer", "share", "streams", PROTOCOL_TYPE];
/// States in which a group has no members.
const IDLE: [&str; 2] = ["Empty", "Dead"];

impl Filter {
    /// Lists the selected groups.
    pub(crate) fn list(&self, cluster: &mut Cluster) -> Result<Listed, ClientError> {
        let trimmed = |names: &[String]| names.iter().map(|name| name.trim().to_owned()).collect();
        let filter = ListFilter { states: trimmed(&self.state), kinds: self.kinds_asked() };
        let mut listed = groups::list(cluster, &filter)?;
        listed.groups.retain(|_, group| self.takes(group));
        Ok(listed)
    }

    /// The types to request from brokers, for which the groups of Connect workers are classic groups.
    fn kinds_asked(&self) -> Vec<String> {
        let kinds = self.kind.iter().map(|kind| kind.trim());
        kinds.map(|kind| if is_connect(kind) { GroupKind::Classic.name() } else { kind }.to_owned()).collect()
    }

    fn takes(&self, group: &GroupListing) -> bool {
        let is_kind = |kind: &String| {
            let kind = kind.trim();
            let asked = if is_connect(kind) { GroupKind::Classic } else { GroupKind::from_name(kind) };
            group.kind.as_ref() == Some(&asked) && (!is_connect(kind) || group.protocol_type == PROTOCOL_TYPE)
        };
        (self.kind.is_empty() || self.kind.iter().any(is_kind))
            && self.takes_name(&group.group)
            && (!self.idle || has_no_members(group))
    }

    pub(in crate::commands) fn takes_name(&self, name: &str) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.idle
    }

    /// The addresses of a command line, if it has any.
    pub(in crate::commands) fn pipeline(
        &self,
        cluster: &ClusterFlags,
        names: &[String],
    ) -> Result<Option<Pipeline>, Failure> {
        let pipeline = Pipeline::of(cluster, names)?;
        if pipeline.is_some() {
            readers::refuse(&[("--state", !self.state.is_empty()), ("--type", !self.kind.is_empty())])?;
        }
        Ok(pipeline)
    }

    pub(super) fn is_given(&self) -> bool {
        self.pattern.is_some() || !self.state.is_empty() || !self.kind.is_empty() || self.idle
    }
}

/// Why a listing of groups is empty.
pub(crate) fn why_empty(filter: &Filter, unused: &Unused) -> &'static str {
    if filter.is_given() || unused.is_given() {
        "no group matches the filters"
    } else {
        "the cluster has no groups"
    }
}

/// Whether its state means that it has no members.
pub(super) fn has_no_members(group: &GroupListing) -> bool {
    group.state.as_deref().is_some_and(|state| IDLE.contains(&state))
}

/// One of these names, in any case. A mistyped name must not select nothing, which would look like a good answer.
fn known(given: &str, names: &[&'static str]) -> Result<String, String> {
    let found = names.iter().find(|name| name.eq_ignore_ascii_case(given.trim()));
    found.map(|name| (*name).to_owned()).ok_or_else(|| format!("expected {}", names.join(", ")))
}

/// An empty expression matches every name. An unset variable of a shell must not select all groups.
fn pattern(given: &str) -> Result<Regex, String> {
    if given.is_empty() {
        return Err("an empty expression matches every group; use --all for all groups".to_owned());
    }
    Regex::new(given).map_err(|error| error.to_string())
}

fn is_connect(kind: &str) -> bool {
    kind.eq_ignore_ascii_case(PROTOCOL_TYPE)
}

/// Groups selected by flags, for commands whose last operand is not a group.
#[derive(Clone, Debug, Args)]
pub(super) struct Chosen {
    /// Move all groups
    #[arg(long)]
    all_groups: bool,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    unused: Unused,
}

impl Chosen {
    pub(super) fn is_given(&self) -> bool {
        self.all_groups || self.filter.is_given() || self.unused.is_given()
    }

    /// The groups of these names, or those that the flags select if there are none.
    pub(super) fn or_names(&self, names: &[String]) -> Result<Selection, Failure> {
        if names.is_empty() && !self.is_given() {
            return Err(Failure::Usage(
                "no group given; name it before the target, or select groups with --match or --all-groups"
                    .to_owned(),
            ));
        }
        let selection = Selection {
            names: names.to_vec(),
            all: self.all_groups,
            filter: self.filter.clone(),
            unused: self.unused.clone(),
        };
        selection.check()?;
        Ok(selection)
    }
}

/// Groups given by name or selected by flags.
#[derive(Clone, Debug, Args)]
pub(crate) struct Selection {
    /// Names of groups, or addresses
    #[arg(value_name = "GROUP")]
    names: Vec<String>,
    /// All groups
    #[arg(long, alias = "all-groups", conflicts_with = "names")]
    all: bool,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    unused: Unused,
}

impl Selection {
    /// The addresses of the command line, if it has any. The filters then select among their readers.
    pub(super) fn pipeline(&self, cluster: &ClusterFlags) -> Result<Option<(Pipeline, &Filter)>, Failure> {
        let Some(pipeline) = self.filter.pipeline(cluster, &self.names)? else { return Ok(None) };
        readers::refuse(&[("--unused-for", self.unused.is_given())])?;
        Ok(Some((pipeline, &self.filter)))
    }

    pub(super) fn names_mut(&mut self) -> &mut [String] {
        &mut self.names
    }

    /// The names of the groups in order, and the errors of brokers that did not list theirs.
    pub(crate) fn names(&self, cluster: &mut Cluster) -> Result<(Vec<String>, Vec<ClientError>), Failure> {
        self.check()?;
        if !self.is_by_name() && !self.all && !self.filter.is_given() && !self.unused.is_given() {
            return Err(Failure::Usage("no group given; name it, or use --all for all groups".to_owned()));
        }
        if self.unused.is_given() {
            let mut listed = self.filter.list(cluster)?;
            self.unused.keep(cluster, &mut listed)?;
            return Ok((listed.groups.into_keys().collect(), listed.refused));
        }
        Ok(self.names_or_all(cluster)?)
    }

    /// Refuses filters that take too long for a view that is refreshed every few seconds.
    pub(super) fn check_quick(&self) -> Result<(), Failure> {
        if self.unused.is_given() {
            return Err(Failure::Usage(
                "group watch does not support --unused-for; use group list".to_owned(),
            ));
        }
        self.check()
    }

    /// As [`Selection::names`] after its checks; without any names or flags it selects all groups.
    pub(super) fn names_or_all(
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

    /// Refuses names together with flags.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.is_by_name() && (self.all || self.filter.is_given() || self.unused.is_given()) {
            return Err(Failure::Usage("give group names or filters, not both".to_owned()));
        }
        Ok(())
    }

    /// Describes the groups in order, some hundred at a time. Returns errors for groups that it could not describe and for named groups
    /// that do not exist; `each` gets the latter too, as the cluster describes them.
    pub(super) fn describe(
        &self,
        cluster: &mut Cluster,
        mut each: impl FnMut(&mut Cluster, &str, &GroupDescription),
    ) -> Result<Vec<Reason>, Failure> {
        let (names, refused) = self.names(cluster)?;
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut errors: Vec<Reason> = refused.iter().map(Reason::from).collect();
        for part in names.chunks(GROUPS_AT_ONCE) {
            for (name, description) in groups::describe(cluster, part)? {
                match description {
                    Ok(known) => {
                        if !known.exists() && self.is_by_name() {
                            errors.push(words::absent(&name));
                        }
                        each(cluster, &name, &known);
                    }
                    Err(error) => errors.push(Reason::from(error).of(&name)),
                }
            }
        }
        Ok(errors)
    }

    /// Why a listing of the selected groups is empty.
    pub(super) fn why_empty(&self) -> &'static str {
        why_empty(&self.filter, &self.unused)
    }

    /// Whether exactly one group is given by name.
    pub(super) fn is_one_name(&self) -> bool {
        self.names.len() == 1
    }

    /// Whether groups are given by name, so that a missing one is an error.
    pub(crate) fn is_by_name(&self) -> bool {
        !self.names.is_empty()
    }
}
