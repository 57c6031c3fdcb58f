//! Reads the files that the address of a store or a variable names. A device or a pipe may never end.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The largest file with certificates, passwords or services.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The content of a file, unless it is too large.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let why = format!("the file is too large; the limit is {FILE_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// The same as UTF-8.
pub fn read_text(path: &Path) -> io::Result<String> {
    io::read_to_string(read(path)?.as_slice())
}
