//! Reads bytes from JSON, in the form that `json` writes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Value};

/// The suffix of a field with base64.
const BASE64_SUFFIX: &str = "_base64";

/// Takes bytes out of an object, from a field with text or one with base64. An absent field is null.
pub(crate) fn take_bytes(object: &mut Map<String, Value>, name: &str) -> Result<Option<Vec<u8>>, String> {
    let coded = format!("{name}{BASE64_SUFFIX}");
    match (object.remove(name), object.remove(&coded)) {
        (Some(_), Some(_)) => Err(format!("both {name} and {coded} are there")),
        (None | Some(Value::Null), None) => Ok(None),
        (Some(Value::String(text)), None) => Ok(Some(text.into_bytes())),
        (Some(_), None) => Err(format!("{name} is neither text nor null")),
        (None, Some(Value::String(text))) => {
            BASE64.decode(&text).map(Some).map_err(|_| format!("{coded} is not base64"))
        }
        (None, Some(_)) => Err(format!("{coded} is not text")),
    }
}
