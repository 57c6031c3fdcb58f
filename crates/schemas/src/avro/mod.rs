//! Avro schemas. It reads only what the binary encoding depends on, so defaults and aliases cost nothing.

mod read;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::{Reference, check_name};

/// An index into [`Schema::types`], so that types can refer to themselves.
type TypeId = usize;

enum Type {
    Null,
    Boolean,
    /// An `int` or a `long`.
    Integer,
    Time(Part, Nanoseconds),
    Float,
    Double,
    String,
    /// With its size if it is a `fixed`.
    Bytes(Option<usize>, Meaning),
    Enum(Vec<String>),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Vec<(String, TypeId)>),
}

/// The length of a time's unit.
type Nanoseconds = i128;

/// What a logical type tells of a time.
#[derive(Clone, Copy)]
enum Part {
    Date,
    TimeOfDay,
    Local,
    Instant,
}

/// The logical type of bytes.
#[derive(Clone, Copy)]
enum Meaning {
    None,
    Decimal { scale: i64 },
    BigDecimal,
}

pub(crate) struct Schema {
    types: Vec<Type>,
    root: TypeId,
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<Self, String> {
        let mut parser = Parser::default();
        for reference in references {
            parser.text(&reference.text)?;
        }
        let root = parser.text(text)?;
        Ok(Self { types: parser.types, root })
    }
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    names: BTreeMap<String, TypeId>,
}

impl Parser {
    /// `serde_json` refuses more than 128 levels, which bounds the recursion here.
    fn text(&mut self, text: &str) -> Result<TypeId, String> {
        self.parse(&serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?, "")
    }

    fn add(&mut self, new: Type) -> TypeId {
        self.types.push(new);
        self.types.len() - 1
    }

    fn parse(&mut self, value: &Value, namespace: &str) -> Result<TypeId, String> {
        match value {
            Value::String(name) => self.known(name, namespace),
            Value::Object(object) => self.object(object, namespace),
            Value::Array(all) => {
                let branches =
                    all.iter().map(|one| self.parse(one, namespace)).collect::<Result<Vec<_>, _>>()?;
                // So each step of the reader through a union leads to a value or a level.
                if branches.iter().any(|branch| matches!(self.types[*branch], Type::Union(_))) {
                    return Err("a union contains a union".to_owned());
                }
                Ok(self.add(Type::Union(branches)))
            }
            other => Err(format!("{other} is not a type")),
        }
    }

    fn known(&mut self, name: &str, namespace: &str) -> Result<TypeId, String> {
        Ok(self.add(match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" | "long" => Type::Integer,
            "float" => Type::Float,
            "double" => Type::Double,
            "string" => Type::String,
            "bytes" => Type::Bytes(None, Meaning::None),
            _ => {
                let found = self.names.get(&full_name(name, namespace)?).or_else(|| self.names.get(name));
                return found.copied().ok_or_else(|| format!("the type {name:?} is not defined"));
            }
        }))
    }

    fn object(&mut self, object: &Map<String, Value>, namespace: &str) -> Result<TypeId, String> {
        let kind = attribute(object, "type", Some)?;
        let new = match kind.as_str() {
            Some(kind @ ("record" | "error" | "enum" | "fixed")) => {
                return self.named(kind, object, namespace);
            }
            Some("array") => Type::Array(self.parse(attribute(object, "items", Some)?, namespace)?),
            Some("map") => Type::Map(self.parse(attribute(object, "values", Some)?, namespace)?),
            Some("bytes") => Type::Bytes(None, meaning(object)),
            Some("int" | "long") => time(object).unwrap_or(Type::Integer),
            _ => return self.parse(kind, namespace),
        };
        Ok(self.add(new))
    }

    fn named(&mut self, kind: &str, object: &Map<String, Value>, around: &str) -> Result<TypeId, String> {
        let namespace = object.get("namespace").and_then(Value::as_str).unwrap_or(around);
        let name = full_name(attribute(object, "name", Value::as_str)?, namespace)?;
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        // Its fields may refer to it.
        let id = self.add(Type::Null);
        self.names.insert(name.clone(), id);
        let new = match kind {
            "fixed" => {
                let size = attribute(object, "size", |size| usize::try_from(size.as_u64()?).ok())?;
                Type::Bytes(Some(size), meaning(object))
            }
            "enum" => Type::Enum(attribute(object, "symbols", |symbols| {
                symbols.as_array()?.iter().map(|symbol| symbol.as_str().map(str::to_owned)).collect()
            })?),
            _ => {
                let mut fields = Vec::new();
                for field in attribute(object, "fields", Value::as_array)? {
                    let field = field.as_object().ok_or("a field is not an object")?;
                    let name = attribute(field, "name", Value::as_str)?.to_owned();
                    fields.push((name, self.parse(attribute(field, "type", Some)?, namespace)?));
                }
                Type::Record(fields)
            }
        };
        self.types[id] = new;
        Ok(id)
    }
}

fn attribute<'a, T>(
    object: &'a Map<String, Value>,
    name: &str,
    read: impl FnOnce(&'a Value) -> Option<T>,
) -> Result<T, String> {
    object.get(name).and_then(read).ok_or_else(|| format!("the attribute {name:?} is missing or invalid"))
}

fn full_name(name: &str, namespace: &str) -> Result<String, String> {
    let is_full = name.contains('.') || namespace.is_empty();
    check_name(name.len() + if is_full { 0 } else { namespace.len() })?;
    Ok(if is_full { name.to_owned() } else { format!("{namespace}.{name}") })
}

fn logical_type(object: &Map<String, Value>) -> Option<&str> {
    object.get("logicalType")?.as_str()
}

fn meaning(object: &Map<String, Value>) -> Meaning {
    match (logical_type(object), object.get("scale").map_or(Some(0), Value::as_i64)) {
        (Some("decimal"), Some(scale)) => Meaning::Decimal { scale },
        (Some("big-decimal"), _) => Meaning::BigDecimal,
        _ => Meaning::None,
    }
}

fn time(object: &Map<String, Value>) -> Option<Type> {
    let name = logical_type(object)?;
    if name == "date" {
        return Some(Type::Time(Part::Date, 86_400_000_000_000));
    }
    let (part, unit) = name.rsplit_once('-')?;
    let part = match part {
        "time" => Part::TimeOfDay,
        "local-timestamp" => Part::Local,
        "timestamp" => Part::Instant,
        _ => return None,
    };
    let (_, unit) =
        [("millis", 1_000_000), ("micros", 1000), ("nanos", 1)].into_iter().find(|one| one.0 == unit)?;
    Some(Type::Time(part, unit))
}
