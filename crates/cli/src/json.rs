//! Bytes in JSON: as text if they are UTF-8, and otherwise as base64 in a separate field.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::documents::Optional;

/// The bytes of two such fields.
pub(crate) fn bytes(text: &Optional<Option<String>>, base64: &Optional<String>) -> Option<Vec<u8>> {
    let text = text.0.as_ref().and_then(Option::as_ref).map(|text| text.clone().into_bytes());
    text.or_else(|| BASE64.decode(base64.0.as_ref()?).ok())
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value};

    use super::*;
    use crate::documents::text_or_base64;
    use crate::json_input::take_bytes;

    #[test]
    fn the_fields_of_a_document_can_represent_all_bytes() {
        for (expected, (is_text, is_base64)) in [
            (None, (true, false)),
            (Some(b"".as_slice()), (true, false)),
            (Some(b"text"), (true, false)),
            (Some(&[0xff, 0, 1]), (false, true)),
        ] {
            let (text, base64) = text_or_base64(expected);
            assert_eq!((!text.is_absent(), !base64.is_absent()), (is_text, is_base64));
            assert_eq!(bytes(&text, &base64).as_deref(), expected);
            // Input has the same fields.
            let fields = [("key", text.0.map(Value::from)), ("key_base64", base64.0.map(Value::from))];
            let fields = fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
            let mut object: Map<String, Value> = fields.collect();
            assert_eq!(take_bytes(&mut object, "key").unwrap().as_deref(), expected);
            assert!(object.is_empty());
        }
    }

    #[test]
    fn invalid_fields_are_refused() {
        for text in [r#"{"key": 1}"#, r#"{"key_base64": 1}"#, r#"{"key": "a", "key_base64": ""}"#] {
            let mut object = serde_json::from_str(text).unwrap();
            assert!(take_bytes(&mut object, "key").is_err(), "{text}");
        }
    }
}
