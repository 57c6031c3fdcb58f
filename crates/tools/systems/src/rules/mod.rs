//! The registry of all rules of `doctor`, for `--explain`, `--ignore` and the book. It applies none of them.

#[cfg(test)]
#[cfg(all(feature = "connect", feature = "flink", feature = "kinesis"))]
#[cfg(all(feature = "nats", feature = "pulsar", feature = "zookeeper"))]
mod tests;

use std::collections::BTreeSet;

use milepost_positions::rules::{KAFKA_RULES, Need, RuleInfo, over_time, shared, visibility};

use crate::{SYSTEMS, System, kafka};

/// Every id that `doctor` can report, in any system of this build.
#[must_use]
pub fn ids() -> BTreeSet<&'static str> {
    variants().iter().map(|variant| variant.info.id).collect()
}

/// Plain text that ends in a newline, with a paragraph for each meaning of the id. `None` if no rule has it.
#[must_use]
pub fn explain(id: &str) -> Option<String> {
    let paragraphs: Vec<String> = variants().iter().filter(|one| one.info.id == id).map(paragraph).collect();
    (!paragraphs.is_empty()).then(|| paragraphs.join("\n"))
}

/// One meaning of an id, and the systems in which it has that meaning.
struct Variant {
    info: RuleInfo,
    systems: Vec<&'static str>,
}

fn of_system(system: &System) -> Vec<RuleInfo> {
    // `doctor` applies Kafka's own rules to a `kafka://` address too.
    if system.name == kafka::SYSTEM.name {
        return KAFKA_RULES.iter().map(|rule| rule.info).collect();
    }
    system
        .rules
        .iter()
        .map(|rule| rule.info)
        .chain([shared::RECORDED_LOSS, shared::READER_REPLACED])
        .collect()
}

/// The rules that are the same in every system.
fn of_all_systems() -> impl Iterator<Item = RuleInfo> {
    over_time::ALL.into_iter().chain(visibility::ALL)
}

fn variants() -> Vec<Variant> {
    let everywhere = of_all_systems().map(|info| Variant { info, systems: vec!["all systems"] });
    everywhere.chain(variants_of_systems()).collect()
}

fn variants_of_systems() -> Vec<Variant> {
    let mut all: Vec<Variant> = Vec::new();
    for system in SYSTEMS {
        for info in of_system(system) {
            match all.iter_mut().find(|known| known.info == info) {
                Some(known) => known.systems.push(system.name),
                None => all.push(Variant { info, systems: vec![system.name] }),
            }
        }
    }
    all
}

fn severities(info: &RuleInfo) -> String {
    let exceptions = info.exceptions.iter().map(|(severity, when)| format!("; {} {when}", severity.word()));
    [info.severity.word().to_owned()].into_iter().chain(exceptions).collect()
}

fn paragraph(Variant { info, systems }: &Variant) -> String {
    let line = |label: &str, text: &str| format!("  {label:<10}{}\n", without_links(text));
    let needs = info.needs.map(|need| match need {
        Need::OffsetsTopic => "the log `__consumer_offsets`",
        Need::History => "the history",
        Need::MilepostServer => "a milepost server",
        Need::SecondLook => "a second look (`--for SECONDS`)",
        Need::Observations => "earlier looks, the history or the log `__consumer_offsets`",
    });
    [
        format!("{} ({})\n", info.id, systems.join(", ")),
        line("severity:", &severities(info)),
        needs.map(|needs| line("needs:", needs)).unwrap_or_default(),
        line("finds:", info.finds),
        line("why:", info.why),
        line("fix:", info.fix),
    ]
    .concat()
}

/// Replaces each link of Markdown with its words.
fn without_links(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some((left, right)) = text.split_once("](")
        && let Some(((before, words), (_, after))) = left.rsplit_once('[').zip(right.split_once(')'))
    {
        plain.extend([before, words]);
        text = after;
    }
    plain + text
}
