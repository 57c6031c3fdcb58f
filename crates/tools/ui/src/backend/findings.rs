//! Turns the findings of `ops` into those of the page.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_doctor::{self as doctor, Fix, over_time};
use milepost_ops::doctor::FixFlags;
use milepost_ops::monitor::name_of;
use milepost_positions::Address;
use milepost_systems::SYSTEMS;

use crate::model::{Finding, SKIPPED};
use crate::{ChangeRequest, stable_hash};

impl Finding {
    pub(crate) fn new(found: &doctor::Finding, flags: &FixFlags) -> Self {
        let doctor::Subject { group, topic, partition } = &found.subject;
        Self {
            rule: found.rule,
            severity: found.severity.into(),
            message: found.message.clone(),
            why: found.why,
            fix: flags.fix(&found.fix),
            merged_fix: None,
            is_command: !matches!(found.fix, Fix::ByHand(_)),
            read: found.read.as_ref().map(|read| flags.command(read)),
            since_ms: found.extent.since.map(|since| since.0),
            loss_ms: found.extent.loss_at.map(|time| time.0),
            missed_records: found.extent.missed_records,
            subject: group.clone(),
            lane: topic.as_ref().map(|topic| {
                partition.map_or_else(|| topic.clone(), |partition| format!("{topic}:{partition}"))
            }),
            request: request(found).map(Box::new),
            identity: identity(found),
            acknowledged: None,
        }
    }
}

/// The findings of a monitor or a check, by the names that their readers have on the page.
pub(crate) fn by_reader<'a>(
    found: impl Iterator<Item = &'a doctor::Finding>,
    flags: &FixFlags,
    is_kafka: bool,
) -> BTreeMap<String, Vec<Finding>> {
    let mut all: BTreeMap<String, Vec<&doctor::Finding>> = BTreeMap::new();
    for finding in found {
        let reader = finding.subject.group.clone().unwrap_or_default();
        let name = if is_kafka {
            reader
        } else {
            Address::parse(&reader).map_or(reader, |address| name_of(&address))
        };
        all.entry(name).or_default().push(finding);
    }
    all.into_iter().map(|(name, found)| (name, of_one_reader(&found, flags))).collect()
}

fn of_one_reader(found: &[&doctor::Finding], flags: &FixFlags) -> Vec<Finding> {
    let mut fixes: BTreeMap<&str, Vec<&Fix>> = BTreeMap::new();
    for finding in found {
        fixes.entry(finding.rule).or_default().push(&finding.fix);
    }
    // With 500 partitions, one command is of more use than 500.
    let mut merged_fixes: BTreeMap<&str, Arc<str>> = BTreeMap::new();
    for (rule, of_rule) in fixes.into_iter().filter(|(_, of_rule)| of_rule.len() > 1) {
        if let Some(merged) = Fix::merged(&of_rule) {
            merged_fixes.insert(rule, flags.fix(&merged).into());
        }
    }

    let convert = |finding: &&doctor::Finding| Finding {
        merged_fix: merged_fixes.get(finding.rule).cloned(),
        ..Finding::new(finding, flags)
    };
    found.iter().map(convert).collect()
}

/// Another partition or severity is another finding, and so is a further loss.
fn identity(found: &doctor::Finding) -> u64 {
    let severity = found.severity.word();
    // These findings are about a reader as a whole. The lane that they name can change.
    if [over_time::STOPPED.id, over_time::NEAR_LOSS.id, over_time::BEHIND_LIMIT.id].contains(&found.rule) {
        return stable_hash(["", "", severity, ""]);
    }
    let topic = found.subject.topic.as_deref().unwrap_or_default();
    let partition = found.subject.partition.map(|index| index.to_string()).unwrap_or_default();

    // The text of a loss tells of a further one. But a loss that is added up changes its text while it goes on, so only its size counts.
    let of_systems = SYSTEMS.iter().flat_map(|system| system.rules).find(|rule| rule.info.id == found.rule);
    let is_loss = of_systems.map_or(found.rule == SKIPPED, |rule| rule.is_loss);
    let is_certain_loss = is_loss && found.severity == doctor::Severity::Critical;
    let size = match found.extent.missed_records {
        Some(missed) => format!("{} digits", missed.to_string().len()),
        None if is_certain_loss => found.message.clone(),
        None => String::new(),
    };
    stable_hash([topic, &partition, severity, &size])
}

/// The fix as a change, if the page would run exactly that command.
fn request(found: &doctor::Finding) -> Option<ChangeRequest> {
    let Fix::Milepost(command) = &found.fix else { return None };
    let (reader, rest) = command.operands.split_first()?;
    if Some(reader) != found.subject.group.as_ref() {
        return None;
    }
    let mut request = match (command.name, rest) {
        ("group reset", [target]) => {
            ChangeRequest { target: Some(target.clone()), ..ChangeRequest::default() }
        }
        ("group undo" | "group skip", []) => ChangeRequest::default(),
        _ => return None,
    };
    for (flag, value) in &command.flags {
        match *flag {
            "--event" => request.event.clone_from(value),
            "--offset" => request.skip.clone_from(value),
            "--topic" | "--lane" if request.lane.is_none() => request.lane.clone_from(value),
            "--live" => request.live = true,
            "--all-topics" => {}
            _ => return None,
        }
    }
    (request.target.is_some() || request.event.is_some() || request.skip.is_some()).then_some(request)
}
