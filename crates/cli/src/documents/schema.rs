//! Reads the fields of a document with their types from its JSON schema.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

/// A field, or an element of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Field {
    /// Its path in the notation of `jq`: `.groups[].lag`.
    pub(super) path: String,
    /// `integer`, `string or null`, `list of strings`, …
    pub(super) kind: String,
    /// Whether the field may be absent.
    pub(super) is_optional: bool,
    /// Its doc comment.
    pub(super) description: String,
    /// The values that it may have, with their meanings, if they are few.
    pub(super) values: Vec<(String, String)>,
}

/// The description of a document, and its fields.
pub(super) fn read<Document: JsonSchema>() -> (String, Vec<Field>) {
    let settings = SchemaSettings::draft2020_12().for_serialize().with(|set| set.inline_subschemas = true);
    let schema = settings.into_generator().into_root_schema_for::<Document>();
    let schema = schema.as_value();
    let mut fields = Vec::new();
    walk(schema, "", &mut fields);
    (description(schema), fields)
}

/// Adds the fields below a value. If the value has several forms, adds the fields of all of them.
fn walk(schema: &Value, path: &str, fields: &mut Vec<Field>) {
    let forms = variants(schema);
    for form in &forms {
        let elements = ["items", "additionalProperties"].into_iter().filter_map(|name| form.get(name));
        let list = if path.is_empty() { "." } else { path };
        for element in elements {
            walk(element, &format!("{list}[]"), fields);
        }
    }
    let properties = |form: &Map<String, Value>| form.get("properties").and_then(Value::as_object).cloned();
    let names: BTreeSet<String> =
        forms.iter().filter_map(properties).flatten().map(|(name, _)| name).collect();
    for name in names {
        let found: Vec<(&Map<String, Value>, Value)> =
            forms.iter().filter_map(|form| Some((form, properties(form)?.get(&name)?.clone()))).collect();
        let is_required = |form: &Map<String, Value>| {
            let required = form.get("required").and_then(Value::as_array);
            required.is_some_and(|required| required.iter().any(|required_name| *required_name == name))
        };
        let (form, first) = &found[0];
        let path = format!("{path}.{name}");
        // If only one form has the field, the name of that form is added to the explanation.
        let only = if found.len() < forms.len() { name_of(form) } else { None };
        let only = only.map_or_else(String::new, |only| format!("`{only}`: "));
        fields.push(Field {
            path: path.clone(),
            kind: kind(first),
            is_optional: !forms.iter().all(is_required),
            description: format!("{only}{}", description(first)),
            values: found.iter().flat_map(|(form, property)| values(property, form)).collect(),
        });
        for (_, property) in &found {
            walk(property, &path, fields);
        }
    }
}

/// The constant that distinguishes a form from the others.
fn name_of(form: &Map<String, Value>) -> Option<&str> {
    let mut properties = form.get("properties")?.as_object()?.values();
    properties.find_map(|property| property.get("const")?.as_str())
}

/// The alternative forms of a value, without null.
fn variants(schema: &Value) -> Vec<Map<String, Value>> {
    let alternatives = ["anyOf", "oneOf"].into_iter().find_map(|name| schema.get(name)?.as_array());
    match alternatives {
        Some(all) => all.iter().filter(|alternative| !is_null(alternative)).flat_map(variants).collect(),
        None => schema.as_object().cloned().into_iter().collect(),
    }
}

fn is_null(schema: &Value) -> bool {
    schema.get("type").is_some_and(|kind| kind == "null")
}

fn may_be_null(schema: &Value) -> bool {
    let listed = schema.get("type").and_then(Value::as_array);
    let alternatives = ["anyOf", "oneOf"].into_iter().filter_map(|name| schema.get(name)?.as_array());
    listed.is_some_and(|kinds| kinds.iter().any(|kind| kind == "null"))
        || is_null(schema)
        || alternatives.flatten().any(may_be_null)
}

/// The type in words.
fn kind(schema: &Value) -> String {
    let mut kinds: Vec<String> = variants(schema).iter().map(|variant| kind_of(variant, "")).collect();
    kinds.dedup();
    if may_be_null(schema) {
        kinds.push("null".to_owned());
    }
    kinds.join(" or ")
}

/// One type, in the plural if there are several values.
fn kind_of(schema: &Map<String, Value>, plural: &str) -> String {
    let element_kinds = |schema: &Value| {
        let mut kinds: Vec<String> = variants(schema).iter().map(|variant| kind_of(variant, "s")).collect();
        kinds.dedup();
        if may_be_null(schema) {
            kinds.push("null".to_owned());
        }
        kinds.join(" or ")
    };
    let names = schema.get("type").map(|kind| match kind {
        Value::Array(kinds) => kinds.clone(),
        kind => vec![kind.clone()],
    });
    let name = names.iter().flatten().filter_map(Value::as_str).find(|name| *name != "null");
    match (name, schema.get("items"), schema.get("additionalProperties")) {
        (Some("array"), Some(items), _) => format!("list{plural} of {}", element_kinds(items)),
        (Some("object"), _, Some(values)) if values.is_object() => {
            format!("object{plural} of {}", element_kinds(values))
        }
        (Some(name), ..) => format!("{name}{plural}"),
        // Fields that Kafka's own schemas describe.
        (None, ..) => "any".to_owned(),
    }
}

/// The values of an enumeration, or the value that distinguishes a variant from the others.
fn values(property: &Value, variant: &Map<String, Value>) -> Vec<(String, String)> {
    let mut values = Vec::new();
    for form in variants(property) {
        if let Some(Value::String(value)) = form.get("const") {
            // The meaning of a variant's name is the description of the variant.
            let meaning = if property.get("const").is_some() { text(variant) } else { text(&form) };
            values.push((value.clone(), meaning));
        }
        let listed = form.get("enum").and_then(Value::as_array).into_iter().flatten();
        values.extend(listed.filter_map(Value::as_str).map(|value| (value.to_owned(), String::new())));
    }
    values
}

fn description(schema: &Value) -> String {
    schema.as_object().map(text).unwrap_or_default()
}

fn text(schema: &Map<String, Value>) -> String {
    schema.get("description").and_then(Value::as_str).unwrap_or_default().replace('\n', " ")
}
