//! Bytes in JSON: as text if they are UTF-8, and otherwise as base64 in a separate field.

use milepost_ops::documents::content::Content;
use serde_json::{Map, Value};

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
        let whole = |content: Content<'_>| content.whole().into_owned();
        assert_eq!(Content::from_fields(&text, &base64).map(whole), expected.map(Content::new).map(whole));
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
