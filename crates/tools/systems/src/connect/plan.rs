//! Moves, with the checks that Connect leaves to each connector, and that most connectors lack.

use std::collections::BTreeMap;

use milepost_positions::{Cause, Lane, Place, Plan, Position, Problem, Reader, Saved, Step, Target, Undo};
use serde_json::{Map, Value, json};

use super::connectors::{self, Entry, Facts, OffsetList, Offsets};
use super::debezium::Source;

const UNDO: &str =
    "the offsets come back, but only the connector knows whether its source still has the records";
const FORM: &str = r#"{"offsets": [{"partition": {…}, "offset": {…}}]}"#;

/// The new position of each partition.
type Wanted = BTreeMap<String, Position>;

/// The facts of a connector that exists. Connect changes the offsets of no other.
pub(super) fn movable(reader: &Reader) -> Result<Facts, Problem> {
    reader.native.get::<Facts>().filter(|facts| !facts.is_orphan).ok_or_else(|| Problem {
        cause: Cause::ReadOnly,
        message: r#"the connector does not exist; create it with "initial_state": "STOPPED" first"#
            .to_owned(),
    })
}

/// The plan of a restore that changes nothing, and so needs no connector.
pub(super) fn already_restored(reader: &Reader, target: &Target) -> Result<Option<Plan>, Problem> {
    let Target::Saved(_) = target else { return Ok(None) };
    Ok(Some(plan(reader, &Facts::default(), &Offsets::new(), target)?).filter(Plan::is_noop))
}

/// `stored` has all offsets of the connector, and the reader those that the user chose.
pub(super) fn plan(
    reader: &Reader,
    facts: &Facts,
    stored: &Offsets,
    target: &Target,
) -> Result<Plan, Problem> {
    let mut plan = Plan::new(Vec::new(), Undo::Partial(UNDO.to_owned()));
    let wanted = match target {
        Target::Saved(saved) => of_saved(reader, saved),
        Target::File(text) => of_file(text, facts, stored, &mut plan.notes)?,
        _ => {
            return Err(Problem::invalid(format!(
                "only the connector knows what its offsets mean; use file:PATH with {FORM}, snapshot:NAME or position@TIME, \
                 or let it start over with `milepost group delete-offsets`"
            )));
        }
    };
    for (partition, to) in wanted {
        let from = match reader.lane(&partition) {
            Some(lane) => &lane.position,
            None if stored.contains_key(&partition) => continue,
            None => &Position::Never,
        };
        if to == Position::Never && *from != Position::Never {
            plan.notes.push(format!("without an offset, the connector treats {partition} as new"));
        }
        plan.steps.push(Step::new(&partition, from, to, None));
    }
    Ok(plan)
}

/// Deletes the offsets of the reader's lanes.
pub(super) fn deletion(reader: &Reader, facts: &Facts) -> Plan {
    let steps = reader.lanes.iter().map(|lane| Step::new(&lane.name, &lane.position, Position::Never, None));
    let mut plan = Plan::new(steps.collect(), Undo::Partial(UNDO.to_owned()));
    let note = if plan.is_noop() {
        "the connector has no offsets"
    } else if facts.debezium.is_some() {
        "without an offset, Debezium reads all rows of its tables again, unless its snapshot.mode says otherwise"
    } else {
        "without an offset, the connector begins where a new one does; its settings decide whether that repeats or skips records"
    };
    plan.notes.push(note.to_owned());
    plan
}

/// Writes the offsets of `source`, with the checks of a file. The reader has all of its lanes.
pub(super) fn copy(reader: &Reader, facts: &Facts, source: &Reader) -> Result<Plan, Problem> {
    let mut plan = Plan::new(Vec::new(), Undo::Partial(UNDO.to_owned()));
    let offset_of = |lane: &Lane| Some((lane.name.clone(), lane.position.place()?.text.clone()));
    let stored: Offsets = reader.lanes.iter().filter_map(offset_of).collect();

    for lane in &source.lanes {
        let entry = entry(&lane.name, &lane.position)?;
        let refuse = |why: String| Problem::other(format!("cannot copy the offset of {}: {why}", lane.name));
        if let Some(prefix) =
            facts.debezium.as_ref().and_then(|debezium| debezium.other_prefix(&entry.partition))
        {
            return Err(refuse(format!(
                "Debezium finds its offset by topic.prefix; set that to {prefix}, or choose other partitions with --lane"
            )));
        }
        // Its notes are about slips of the hand, and a connector has written this offset.
        check(&entry, facts, &stored).map_err(refuse)?;

        let from = reader.lane(&lane.name).map_or(&Position::Never, |lane| &lane.position);
        plan.steps.push(Step::new(&lane.name, from, lane.position.clone(), None));
    }
    plan.notes = copy_notes(facts, &source.native.get().unwrap_or_default());
    Ok(plan)
}

/// Why the connector may not go on where the source has stopped.
fn copy_notes(facts: &Facts, source: &Facts) -> Vec<String> {
    let mut notes = Vec::new();
    if let (Some(class), Some(source_class)) = (&facts.class, &source.class)
        && short_class(class) != short_class(source_class)
    {
        notes.push(format!("the offsets are those of {source_class}, and {class} may ignore them or fail"));
    }

    let note = match (facts.slot(), source.slot()) {
        (None, _) => "the connector uses an offset only if its settings lead to exactly that partition",
        (Some(slot), Some(source_slot)) if is_same_slot(slot, source_slot) => {
            "both connectors name the same slot, so only one of them can run"
        }
        (Some(_), _) => {
            "changes are LOST unless the connector's slot is that of the old connector, or a copy of that slot; check its slot.name"
        }
    };
    notes.push(note.to_owned());
    notes
}

/// Connect also accepts a class without its package, and without the last word.
fn short_class(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class).trim_end_matches("Connector")
}

/// `false` if a config provider hides a part.
fn is_same_slot(first: &Source, second: &Source) -> bool {
    let is_known = first.host.is_some() && first.port.is_some() && first.slot.is_some();
    is_known && first.host == second.host && first.port == second.port && first.slot == second.slot
}

/// Connect merges, so a partition that is younger than the snapshot must be deleted.
fn of_saved(reader: &Reader, saved: &Saved) -> Wanted {
    let younger =
        reader.lanes.iter().filter(|_| !saved.is_partial).map(|lane| (lane.name.clone(), Position::Never));
    younger.chain(saved.lanes.iter().map(|lane| (lane.name.clone(), lane.position.clone()))).collect()
}

fn of_file(text: &str, facts: &Facts, stored: &Offsets, notes: &mut Vec<String>) -> Result<Wanted, Problem> {
    let list: OffsetList = serde_json::from_str(text)
        .map_err(|error| Problem::invalid(format!("invalid file of offsets: {error}; expected {FORM}")))?;
    if list.offsets.is_empty() {
        return Err(Problem::invalid(format!("the file has no offsets; expected {FORM}")));
    }
    let mut wanted = Wanted::new();
    for entry in &list.offsets {
        let name = entry.partition.to_string();
        let invalid =
            |why: String| Problem::invalid(format!("invalid offset for the partition {name}: {why}"));
        notes.extend(check(entry, facts, stored).map_err(invalid)?);
        let to = match &entry.offset {
            Value::Null => Position::Never,
            offset => Position::At(Place::opaque(offset.to_string())),
        };
        if wanted.insert(name.clone(), to).is_some() {
            return Err(invalid("the file has two; remove one".to_owned()));
        }
    }
    Ok(wanted)
}

/// Compares an entry with what the connector itself has written. Returns notes about differences that may be meant.
fn check(entry: &Entry, facts: &Facts, stored: &Offsets) -> Result<Vec<String>, String> {
    let (name, mut notes) = (entry.partition.to_string(), Vec::new());
    let known =
        |text: &String| connectors::json(text).and_then(|json| json.as_object().cloned()).unwrap_or_default();
    let current = stored.get(&name);
    if entry.offset.is_null() {
        return current
            .map(|_| notes)
            .ok_or_else(|| "the connector has no such partition to delete".to_owned());
    }
    let offset = flat(&entry.offset)?;
    if let Some(debezium) = &facts.debezium {
        debezium.check(&entry.partition, offset)?;
    }
    if current.is_none() {
        let partition = flat(&entry.partition)?;
        let is_alike =
            |other: &Map<_, _>| other.keys().eq(partition.keys()) && other_type(partition, other).is_none();
        match stored.keys().next() {
            Some(example) if !stored.keys().map(known).any(|other| is_alike(&other)) => {
                return Err(format!("the connector's partitions have other fields, as in {example}"));
            }
            _ => notes
                .push(format!("{name} is new, and has no effect unless the connector asks for exactly that")),
        }
    }
    // Other partitions may have offsets of other kinds, so only a partition's own offset can refuse one.
    let Some(current) = current else { return Ok(notes) };
    let old = known(current);
    if let Some(field) = other_type(offset, &old) {
        return Err(format!(
            "{field} is {}, but the connector writes {}",
            kind(&offset[field]),
            kind(&old[field])
        ));
    }
    if !old.is_empty() && !offset.keys().any(|field| old.contains_key(field)) {
        return Err(format!("it has none of the fields that the connector writes, as in {current}"));
    }
    for (one, other, verb) in [(offset, &old, "adds"), (&old, offset, "drops")] {
        let fields: Vec<&str> =
            one.keys().filter(|field| !other.contains_key(*field)).map(String::as_str).collect();
        notes.extend(
            (!fields.is_empty()).then(|| format!("the offset for {name} {verb} {}", fields.join(", "))),
        );
    }
    Ok(notes)
}

/// Connect stores only objects of texts, booleans and numbers of 64 bits.
fn flat(value: &Value) -> Result<&Map<String, Value>, String> {
    let fields = value.as_object().ok_or_else(|| format!("{value} is not a JSON object"))?;
    for (field, value) in fields {
        if value.is_array() || value.is_object() {
            return Err(format!("{field} is {}; use a text, a number or a boolean", kind(value)));
        }
        if !value.is_i64() && value.as_f64().is_some_and(|number| number.abs() >= i64::MAX as f64) {
            return Err(format!("{field} does not fit 64 bits with a sign"));
        }
    }
    Ok(fields)
}

/// A field that both have, with values of different types.
fn other_type<'a>(one: &'a Map<String, Value>, other: &Map<String, Value>) -> Option<&'a String> {
    let differs = |new: &Value, old: &Value| !new.is_null() && !old.is_null() && kind(new) != kind(old);
    one.iter()
        .find(|(field, new)| other.get(*field).is_some_and(|old| differs(new, old)))
        .map(|(field, _)| field)
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(number) if number.is_f64() => "a number with a fraction",
        Value::Number(_) => "an integer",
        Value::String(_) => "a text",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

/// The body of the one request that writes all steps.
pub(super) fn request(plan: &Plan) -> Result<Value, Problem> {
    let offsets = plan.changes().map(|step| entry(&step.lane, &step.to)).collect::<Result<_, _>>()?;
    Ok(json!(OffsetList { offsets }))
}

fn entry(lane: &str, position: &Position) -> Result<Entry, Problem> {
    let offset = position.place().map_or(Some(Value::Null), |place| connectors::json(&place.text));
    let entry = connectors::json(lane).zip(offset).map(|(partition, offset)| Entry { partition, offset });
    entry.ok_or_else(|| Problem::other(format!("the saved position in {lane} is not an offset of Connect")))
}
