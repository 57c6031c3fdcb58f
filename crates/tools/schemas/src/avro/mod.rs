//! Avro schemas. `apache-avro` parses them, and resolves their names.
//!
//! The library limits no input, and refuses much that Confluent's clients write. So this module measures a schema first, and passes on
//! only what decoding needs.

mod debezium;
mod names;
mod read;
mod rewrite;

use std::fmt::Display;
use std::sync::Once;

use apache_avro::schema::ResolvedSchema;
use apache_avro::validator::{self, EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator};
use apache_avro::{AvroResult, Schema as Type};
use serde_json::{Value as Json, json};

use crate::{Reference, check_name};

/// The levels of types and fields in a schema.
const DEPTH_MAX: usize = 64;
/// The parser copies a type for each named type around it. This is the most copies in all.
const COPIES_MAX: usize = 100_000;
/// An error of the library may repeat a whole schema.
const ERROR_CHARS_MAX: usize = 200;
/// All that decoding depends on. Registries accept invalid defaults, which the parser would refuse, and it copies a type for each alias.
const ATTRIBUTES: [&str; 12] = [
    "type",
    "name",
    "namespace",
    "fields",
    "items",
    "values",
    "symbols",
    "size",
    "logicalType",
    "precision",
    "scale",
    debezium::NAME_ATTRIBUTE,
];

/// A record with a field for each reference, and a last one for the schema itself. So all names are defined in one type.
pub(crate) struct Schema(Type);

fn described(error: impl Display) -> String {
    error.to_string().chars().take(ERROR_CHARS_MAX).collect()
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<Self, String> {
        accept_any_name();

        let mut fields = Vec::new();
        let mut copies = 0;
        let mut rewriter = rewrite::Rewriter::default();
        for (index, text) in references.iter().map(|reference| &*reference.text).chain([text]).enumerate() {
            let mut schema = serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
            reduce(&mut schema, DEPTH_MAX, 1, &mut copies)?;
            rewriter.rewrite(&mut schema, "")?;
            fields.push(json!({ "name": format!("f{index}"), "type": schema }));
        }

        let whole = Type::parse(json!({ "type": "record", "name": "__milepost", "fields": fields }))
            .map_err(described)?;
        ResolvedSchema::new(&whole).map_err(described)?;
        Ok(Self(whole))
    }
}

/// Leaves only the [`ATTRIBUTES`], and checks the limits. `copies_each` counts the records around the value.
fn reduce(json: &mut Json, levels_left: usize, copies_each: usize, copies: &mut usize) -> Result<(), String> {
    *copies += copies_each;
    if *copies > COPIES_MAX || levels_left == 0 {
        return Err("it has too many types within each other".to_owned());
    }
    match json {
        Json::String(name) => check_name(name.len()),
        // The parser would recurse once for each level before it refuses this.
        Json::Array(all) if all.iter().any(Json::is_array) => Err("a union contains a union".to_owned()),
        Json::Array(all) => all.iter_mut().try_for_each(|one| reduce(one, levels_left, copies_each, copies)),
        Json::Object(object) => {
            object.retain(|key, _| ATTRIBUTES.contains(&key.as_str()));
            let copies_each = copies_each + usize::from(object.contains_key("fields"));
            object.values_mut().try_for_each(|one| reduce(one, levels_left - 1, copies_each, copies))
        }
        _ => Ok(()),
    }
}

/// Confluent's clients check no names when they read, and Debezium takes its names from the database, with dashes and accents.
fn accept_any_name() {
    static ONCE: Once = Once::new();

    // The library keeps the first validators for the whole process, and no other module uses the library.
    ONCE.call_once(|| {
        validator::set_schema_name_validator(Box::new(AnyName)).ok();
        validator::set_record_field_name_validator(Box::new(AnyName)).ok();
        validator::set_enum_symbol_name_validator(Box::new(AnyName)).ok();
    });
}

struct AnyName;

impl SchemaNameValidator for AnyName {
    /// Returns where the name begins after its namespace.
    fn validate(&self, full_name: &str) -> AvroResult<usize> {
        Ok(full_name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}
