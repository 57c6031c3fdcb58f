//! Reads the files that people name in flags and settings. The name may be that of a device or a pipe, which
//! has no size and may never end.
//!
//! All text has one rule: a byte order mark selects UTF-8 or UTF-16, and text without one is UTF-8. Like the
//! errors of the operating system, the errors of this module leave it to the caller to name the file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The largest file with settings, certificates or credentials. The certificates of a whole system have a
/// fiftieth of it.
pub const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a whole file of at most `max_bytes`. Use [`read_text`], unless the file may be binary.
///
/// # Errors
/// The errors of the operating system, and one that names the limit.
pub fn read(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    read_from(File::open(path)?, max_bytes)
}

/// As [`read`], for input that is open already.
///
/// # Errors
/// The errors of `input`, and one that names the limit.
pub fn read_from(input: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        let why = format!("the file is too large; the limit is {max_bytes} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Reads a whole text file of at most `max_bytes`.
///
/// # Errors
/// The errors of [`read`] and [`decode`].
pub fn read_text(path: &Path, max_bytes: u64) -> io::Result<String> {
    decode(&read(path, max_bytes)?)
}

/// Turns the bytes of a file or of standard input into text, without the byte order mark.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`], with the number of the first line that is not valid text. The error does
/// not quote the line, which may have a secret.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);

    // UTF-16 without a byte order mark is often valid UTF-8, with a zero beside each letter.
    let invalid_at =
        if is_malformed { text.find(['\0', char::REPLACEMENT_CHARACTER]) } else { text.find('\0') };
    if let Some(position) = invalid_at {
        return Err(invalid(&text[..position], "is not valid text; save the file as UTF-8"));
    }

    // Joined files keep their marks, which would become a part of a name.
    let mut marks = text.match_indices('\u{feff}').map(|(position, _)| &text[..position]);
    if let Some(before) = marks.find(|before| before.is_empty() || before.ends_with('\n')) {
        return Err(invalid(before, "begins with a further byte order mark, as in joined files; remove it"));
    }
    Ok(text.into_owned())
}

/// Returns the error for the line that follows the text `before`.
fn invalid(before: &str, why: &str) -> io::Error {
    let line = 1 + before.matches('\n').count();
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line} {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let text = "é😀\u{fffd}\r\n";
        let marked = format!("\u{feff}{text}");
        let little_endian = utf16(&marked, u16::to_le_bytes);
        let big_endian = utf16(&marked, u16::to_be_bytes);
        for bytes in [text.as_bytes(), marked.as_bytes(), &little_endian, &big_endian] {
            assert_eq!(decode(bytes).unwrap(), text, "{bytes:?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn a_mark_at_the_beginning_of_a_later_line_is_refused() {
        let error = decode("\u{feff}a,t,0,3\r\n\u{feff}b,t,0,4\r\n".as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("line 2 begins with a further byte order mark"), "{error}");
        assert!(decode("\u{feff}\u{feff}a".as_bytes()).is_err());
        assert!(decode("{\"group\":\"\u{feff}\"}".as_bytes()).is_ok());
    }

    #[test]
    fn invalid_text_is_refused_with_its_line_and_the_remedy() {
        for (bytes, line) in [
            (&b"a\r\nsecr\xe9t\r\n"[..], 2),
            (b"\xef\xbb\xbfa\n\n\xc3", 3),
            (b"\xff\xfea\0\n\0b", 2),
            (&utf16("a=1\nb=2\n", u16::to_le_bytes), 1),
            (&utf16("a=1\nb=é\n", u16::to_be_bytes), 1),
        ] {
            let expected = format!("line {line} is not valid text; save the file as UTF-8");
            assert_eq!(decode(bytes).unwrap_err().to_string(), expected, "{bytes:?}");
        }
    }
}
