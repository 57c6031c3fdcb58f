//! Moves, with the checks that Connect leaves to each connector, and that most connectors lack.

use std::collections::BTreeMap;

use milepost_positions::{
    Cause, Hazard, HazardKind, Lane, Place, Plan, Position, Problem, Reader, Saved, Step, Target, Undo,
};
use serde_json::{Map, Value, json};

use super::connectors::Facts;
use super::debezium::Source;
use super::offsets::{Entry, OffsetList, Offsets, parse_json};

const UNDO: &str =
    "the offsets come back, but only the connector knows whether its source still has the records";
const FORM: &str = r#"{"offsets": [{"partition": {…}, "offset": {…}}]}"#;

/// The new position of each partition.
type Wanted = BTreeMap<String, Position>;

/// Returns the facts of a connector, and fails if it does not exist. Connect changes only the offsets of an
/// existing connector.
pub(super) fn movable(reader: &Reader) -> Result<Facts, Problem> {
    reader.native.get::<Facts>().filter(|facts| !facts.is_orphan).ok_or_else(|| Problem {
        cause: Cause::ReadOnly,
        message: r#"the connector does not exist; create it with "initial_state": "STOPPED" first"#
            .to_owned(),
    })
}

/// Returns the plan of a restore if it changes nothing, and so needs no connector. Any other move gives
/// `None`.
pub(super) fn already_restored(reader: &Reader, target: &Target) -> Result<Option<Plan>, Problem> {
    if !matches!(target, Target::Saved(_)) {
        return Ok(None);
    }
    let plan = plan(reader, &Facts::default(), &Offsets::new(), target)?;
    Ok(if plan.is_noop() { Some(plan) } else { None })
}

/// Plans to write the offsets of a snapshot or a file. `stored` has all offsets of the connector, and the
/// reader those that the user chose.
pub(super) fn plan(
    reader: &Reader,
    facts: &Facts,
    stored: &Offsets,
    target: &Target,
) -> Result<Plan, Problem> {
    let mut plan = Plan::new(Vec::new(), Undo::Partial(UNDO.to_owned()));
    let wanted = match target {
        Target::Saved(saved) => wanted_by_snapshot(reader, saved),
        Target::File(text) => wanted_by_file(text, facts, stored, &mut plan.notes)?,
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
            // The connector has this partition, but the user has not chosen it.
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

/// Plans to delete the offsets of the reader's lanes.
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

/// Plans to give the reader the offsets of `source`, with the same checks as for a file. The reader must have
/// all of its lanes.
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
        // The notes of the check are dropped. They are about slips of the hand, and a connector has written
        // this offset.
        check(&entry, facts, &stored).map_err(refuse)?;

        let from = reader.lane(&lane.name).map_or(&Position::Never, |lane| &lane.position);
        plan.steps.push(Step::new(&lane.name, from, lane.position.clone(), None));
    }
    compare_connectors(&mut plan, facts, &source.native.get().unwrap_or_default());
    Ok(plan)
}

/// Adds to the plan of a copy the reasons why the connector may not go on where the source has stopped.
fn compare_connectors(plan: &mut Plan, facts: &Facts, source: &Facts) {
    if let (Some(class), Some(source_class)) = (&facts.class, &source.class)
        && short_class(class) != short_class(source_class)
    {
        let message = format!("the offsets are those of {source_class}, and {class} may ignore them or fail");
        plan.hazards.push(Hazard::new(HazardKind::UncertainCopy, message, "check its connector.class"));
    }

    match (facts.postgres_source(), source.postgres_source()) {
        (None, _) => {
            let note = "the connector uses an offset only if its settings lead to exactly that partition";
            plan.notes.push(note.to_owned());
        }
        (Some(slot), Some(source_slot)) if is_same_slot(slot, source_slot) => {
            plan.notes.push("both connectors name the same slot, so only one of them can run".to_owned());
            if slot.database != source_slot.database || slot.publication != source_slot.publication {
                plan.hazards.push(Hazard::new(
                    HazardKind::UncertainCopy,
                    "the connectors differ in their database or publication, so the task may fail or miss changes",
                    "check its database.dbname, plugin.name and publication.name",
                ));
            }
        }
        (Some(_), _) => plan.hazards.push(Hazard::new(
            HazardKind::UncertainCopy,
            "changes are LOST unless the connector's slot is that of the old connector, or a copy of that slot",
            "check its slot.name",
        )),
    }
}

/// Returns the shortest name of a class. Connect also accepts a class without its package, and without the
/// last word.
fn short_class(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class).trim_end_matches("Connector")
}

/// Whether two connectors certainly name the same slot. That is unknown if a config provider hides a part.
fn is_same_slot(first: &Source, second: &Source) -> bool {
    let is_known = first.host.is_some() && first.port.is_some() && first.slot.is_some();
    is_known && first.host == second.host && first.port == second.port && first.slot == second.slot
}

/// Returns the positions that a restore must write.
fn wanted_by_snapshot(reader: &Reader, saved: &Saved) -> Wanted {
    let mut wanted = Wanted::new();

    // Connect keeps the offsets that a request does not name. So the restore of a whole snapshot must delete
    // the partitions that it lacks.
    if !saved.is_partial {
        for lane in &reader.lanes {
            wanted.insert(lane.name.clone(), Position::Never);
        }
    }
    for lane in &saved.lanes {
        wanted.insert(lane.name.clone(), lane.position.clone());
    }
    wanted
}

/// Parses and checks a file of offsets, and returns its positions.
fn wanted_by_file(
    text: &str,
    facts: &Facts,
    stored: &Offsets,
    notes: &mut Vec<String>,
) -> Result<Wanted, Problem> {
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

/// Compares an entry with what the connector itself has written.
///
/// A difference that must be a mistake is an error. The differences that may be meant are returned as notes.
fn check(entry: &Entry, facts: &Facts, stored: &Offsets) -> Result<Vec<String>, String> {
    let name = entry.partition.to_string();
    let present = stored.get(&name);

    // A null offset deletes the present one.
    if entry.offset.is_null() {
        if present.is_none() {
            return Err("the connector has no such partition to delete".to_owned());
        }
        return Ok(Vec::new());
    }

    let offset = flat_object(&entry.offset)?;
    if let Some(debezium) = &facts.debezium {
        debezium.check(&entry.partition, offset)?;
    }

    // Other partitions may have offsets of other kinds, so an offset is compared only with that of its own
    // partition.
    if let Some(present) = present {
        return compare_offsets(&name, offset, present);
    }
    check_new_partition(flat_object(&entry.partition)?, stored)?;
    Ok(vec![format!("{name} is new, and has no effect unless the connector asks for exactly that")])
}

/// Fails if the connector has partitions, and none of them has the same fields and types as the new one.
fn check_new_partition(partition: &Map<String, Value>, stored: &Offsets) -> Result<(), String> {
    let Some(example) = stored.keys().next() else { return Ok(()) };
    for name in stored.keys() {
        let other = parse_object(name);
        if other.keys().eq(partition.keys()) && field_with_other_type(partition, &other).is_none() {
            return Ok(());
        }
    }
    Err(format!("the connector's partitions have other fields, as in {example}"))
}

/// Compares a new offset with the present one of its partition. Returns notes about the fields that it adds
/// or drops.
fn compare_offsets(
    partition: &str,
    offset: &Map<String, Value>,
    present: &str,
) -> Result<Vec<String>, String> {
    let old = parse_object(present);
    if let Some(field) = field_with_other_type(offset, &old) {
        return Err(format!(
            "{field} is {}, but the connector writes {}",
            type_name(&offset[field]),
            type_name(&old[field])
        ));
    }
    if !old.is_empty() && !offset.keys().any(|field| old.contains_key(field)) {
        return Err(format!("it has none of the fields that the connector writes, as in {present}"));
    }

    let mut notes = Vec::new();
    for (verb, fields) in [("adds", fields_only_in(offset, &old)), ("drops", fields_only_in(&old, offset))] {
        if !fields.is_empty() {
            notes.push(format!("the offset for {partition} {verb} {}", fields.join(", ")));
        }
    }
    Ok(notes)
}

/// Returns the names of the fields that `object` has and `other` lacks.
fn fields_only_in<'a>(object: &'a Map<String, Value>, other: &Map<String, Value>) -> Vec<&'a str> {
    object.keys().filter(|field| !other.contains_key(*field)).map(String::as_str).collect()
}

/// Parses a stored partition or offset. Anything but a JSON object has no fields.
fn parse_object(text: &str) -> Map<String, Value> {
    match parse_json(text) {
        Some(Value::Object(fields)) => fields,
        _ => Map::new(),
    }
}

/// Returns the fields of a value that Connect can store: an object of texts, booleans and numbers of 64 bits.
fn flat_object(value: &Value) -> Result<&Map<String, Value>, String> {
    let fields = value.as_object().ok_or_else(|| format!("{value} is not a JSON object"))?;
    for (field, value) in fields {
        if value.is_array() || value.is_object() {
            return Err(format!("{field} is {}; use a text, a number or a boolean", type_name(value)));
        }
        if !value.is_i64() && value.as_f64().is_some_and(|number| number.abs() >= i64::MAX as f64) {
            return Err(format!("{field} does not fit 64 bits with a sign"));
        }
    }
    Ok(fields)
}

/// Returns the first field that both objects have with values of different types. A null fits any type.
fn field_with_other_type<'a>(new: &'a Map<String, Value>, old: &Map<String, Value>) -> Option<&'a String> {
    for (field, new_value) in new {
        let Some(old_value) = old.get(field) else { continue };
        if !new_value.is_null() && !old_value.is_null() && type_name(new_value) != type_name(old_value) {
            return Some(field);
        }
    }
    None
}

fn type_name(value: &Value) -> &'static str {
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

/// Returns the body of the one request that writes all steps.
pub(super) fn request(plan: &Plan) -> Result<Value, Problem> {
    let offsets = plan.changes().map(|step| entry(&step.lane, &step.to)).collect::<Result<_, _>>()?;
    Ok(json!(OffsetList { offsets }))
}

/// Turns a lane and its position into Connect's form. A position without a place becomes a null offset, which
/// deletes.
fn entry(lane: &str, position: &Position) -> Result<Entry, Problem> {
    let invalid = || Problem::other(format!("the saved position in {lane} is not an offset of Connect"));
    let partition = parse_json(lane).ok_or_else(invalid)?;
    let offset = match position.place() {
        Some(place) => parse_json(&place.text).ok_or_else(invalid)?,
        None => Value::Null,
    };
    Ok(Entry { partition, offset })
}
