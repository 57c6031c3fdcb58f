//! Decodes text files of other programs. A byte order mark determines the encoding; without one it is UTF-8.

/// Decodes text that begins with a byte order mark, and removes the mark. `None` if there is no mark.
///
/// # Errors
/// If the rest does not have the encoding of the mark.
#[must_use]
pub fn marked(bytes: &[u8]) -> Option<Result<String, String>> {
    match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => Some(utf8(rest)),
        [0xff, 0xfe, rest @ ..] => Some(utf16(rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => Some(utf16(rest, u16::from_be_bytes)),
        _ => None,
    }
}

/// Decodes text with or without a byte order mark.
///
/// # Errors
/// The line that is not valid text.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    marked(bytes).unwrap_or_else(|| utf8(bytes))
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let line = 1 + bytes[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        format!("line {line} is not valid UTF-8; save the file as UTF-8")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    match String::from_utf16(&units) {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err("the file is not valid UTF-16; save it as UTF-8".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_determines_the_encoding_and_is_removed() {
        assert_eq!(decode("\u{feff}é\n".as_bytes()).unwrap(), "é\n");
        assert_eq!(decode("é\n".as_bytes()).unwrap(), "é\n");
        let units: Vec<u16> = "\u{feff}a😀".encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        assert_eq!((decode(&little).unwrap(), decode(&big).unwrap()), ("a😀".to_owned(), "a😀".to_owned()));
        assert_eq!(marked(b"a"), None);
    }

    #[test]
    fn invalid_text_is_refused_with_its_line_number() {
        assert!(decode(b"a\nb\xe9\n").unwrap_err().starts_with("line 2 is not valid UTF-8"));
        assert!(decode(b"\xff\xfea").unwrap_err().contains("UTF-16"));
    }
}
