//! `milepost topic delete`.

use std::collections::BTreeSet;

use clap::Args;
use milepost_client::{Cluster, topics};
use milepost_kafka_admin::plan::removal::Removal;

use crate::cluster_flags::{ClusterFlags, Format};
use crate::documents::topics::TopicDelete;
use crate::failure::{Failure, say};
use crate::{at_risk, confirm, output};

/// The flags of `topic delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Topics to delete
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short)]
    yes: bool,
    /// Show which groups would lose records, but delete nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(delete: &Delete) -> Result<(), Failure> {
    let mut names = delete.names.clone();
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));

    let session = delete.cluster.session()?;
    let mut cluster = session.connect()?;
    check_existence(&mut cluster, &names)?;
    let losers = at_risk::show(&session, &mut cluster, &names, Removal::Any)?;
    if delete.dry_run {
        return match delete.format {
            Format::Text => print("would delete", &names),
            Format::Json => output::print_json(&TopicDelete { deleted: Vec::new() }),
        };
    }
    if !delete.yes {
        let brokers = confirm::brokers(&cluster);
        let question = match names.as_slice() {
            [name] => format!("{losers}Delete the topic {name} and all its records on {brokers}?"),
            names => format!(
                "{losers}Delete {} topics and all their records on {brokers}: {}?",
                names.len(),
                names.join(", ")
            ),
        };
        confirm::ask(&question, "nothing was deleted", &cluster.options().stop.clone())?;
    }
    let mut deleted = Vec::new();
    let mut refused = Vec::new();
    let mut results = topics::delete(&mut cluster, &names.iter().map(String::as_str).collect::<Vec<_>>());
    for name in names {
        match results.remove(&name).expect("each topic gets a result") {
            Ok(()) => deleted.push(name),
            Err(error) => refused.push(error),
        }
    }
    // A lost connection or a signal is the same error for all remaining topics.
    refused.dedup_by_key(|error| error.to_string());
    match delete.format {
        Format::Text => print("deleted", &deleted)?,
        Format::Json => output::print_json(&TopicDelete { deleted })?,
    }
    Failure::report_all(refused)
}

/// Refuses the command if a topic does not exist, because its name is probably mistyped.
fn check_existence(cluster: &mut Cluster, names: &[String]) -> Result<(), Failure> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let missing = topics::missing(cluster, &names)?;
    if missing.is_empty() {
        return Ok(());
    }
    for error in &missing {
        say(&error.to_string());
    }
    Err(Failure::Failed("nothing was deleted".to_owned()))
}

fn print(what: &str, names: &[String]) -> Result<(), Failure> {
    output::print(&names.iter().map(|name| format!("{what} {name}\n")).collect::<String>())
}
