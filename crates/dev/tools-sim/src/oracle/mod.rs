//! Judges the tools by what was produced, processed and staged. It uses no code of the product, and
//! reads only the product's JSON, exit codes and printed commands.

pub(crate) mod alerts;
pub(crate) mod change;
pub(crate) mod evidence;
mod facts;
pub(crate) mod habit;
pub(crate) mod ledger;
pub(crate) mod mishap;
pub(crate) mod plan;
pub(crate) mod records;
pub(crate) mod symptom;
pub(crate) mod trace;
pub(crate) mod view;

#[cfg(test)]
mod tests;

use serde_json::Value;

pub(crate) use symptom::Symptom;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) symptom: Symptom,
    /// The rule, command or danger in question. With the symptom, it makes the failure's kind.
    pub(crate) subject: String,
    pub(crate) details: String,
}

impl Failure {
    pub(crate) fn new(symptom: Symptom, subject: &str, details: impl Into<String>) -> Self {
        Self { symptom, subject: subject.to_owned(), details: details.into() }
    }

    pub(crate) fn kind(&self) -> (Symptom, String) {
        (self.symptom, self.subject.clone())
    }
}

/// The elements of a JSON list, which may be absent.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The content of a JSON string, which may be absent.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
