//! Reads and writes the parts that the formats of this crate share. All numbers are little-endian, and the
//! last four bytes of each object are the CRC-32C of all others.

use bytes::{Buf, BufMut, Bytes};
use milepost_engine::RoundNumber;

use crate::keys::ObjectRef;

const CRC_BYTES: usize = 4;

/// The bytes are not what this server writes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    /// The checksum is wrong, or a field contradicts the others.
    #[error("the object is damaged")]
    Damaged,
    /// Another version of the format.
    #[error("unsupported version {0}; use the newest version of the server")]
    Version(u8),
}

/// Appends the checksum, and frees the spare capacity, because an owner keeps its objects for a while.
pub(crate) fn finish(mut out: Vec<u8>) -> Bytes {
    let crc = crc32c::crc32c(&out);
    out.put_u32_le(crc);
    out.into_boxed_slice().into()
}

/// A version of the formats of journal objects and manifests. All are read. Rounds are written in version 2,
/// and manifests in version 3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    #[default]
    One = 1,
    Two = 2,
    /// Only manifests have it.
    Three = 3,
}

/// Checks and removes the checksum, the magic number and the version.
pub(crate) fn begin(mut bytes: Bytes, magic: u32) -> Result<(Version, Bytes), Invalid> {
    let content_bytes = bytes.len().checked_sub(CRC_BYTES).ok_or(Invalid::Damaged)?;
    let stored = bytes.split_off(content_bytes).get_u32_le();
    if crc32c::crc32c(&bytes) != stored || bytes.try_get_u32_le().ok() != Some(magic) {
        return Err(Invalid::Damaged);
    }
    match bytes.try_get_u8() {
        Ok(1) => Ok((Version::One, bytes)),
        Ok(2) => Ok((Version::Two, bytes)),
        Ok(3) => Ok((Version::Three, bytes)),
        Ok(other) => Err(Invalid::Version(other)),
        Err(_) => Err(Invalid::Damaged),
    }
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32_le(u32::try_from(bytes.len()).expect("the parts of an object have less than 4 GiB"));
    out.put_slice(bytes);
}

pub(crate) fn get_bytes(from: &mut Bytes) -> Result<Bytes, Invalid> {
    let length = from.try_get_u32_le().map_err(|_| Invalid::Damaged)? as usize;
    if from.len() < length { Err(Invalid::Damaged) } else { Ok(from.split_to(length)) }
}

pub(crate) fn get_text(from: &mut Bytes) -> Result<String, Invalid> {
    String::from_utf8(get_bytes(from)?.into()).map_err(|_| Invalid::Damaged)
}

pub(crate) fn get_u64(from: &mut Bytes) -> Result<u64, Invalid> {
    from.try_get_u64_le().map_err(|_| Invalid::Damaged)
}

pub(crate) fn put_ref(out: &mut Vec<u8>, object: &ObjectRef) {
    out.put_u64_le(object.volume);
    out.put_u64_le(object.count);
}

pub(crate) fn get_ref(from: &mut Bytes) -> Result<ObjectRef, Invalid> {
    Ok(ObjectRef { volume: get_u64(from)?, count: get_u64(from)? })
}

/// Writes a count u32 and the elements.
pub(crate) fn put_list<T>(
    out: &mut Vec<u8>,
    elements: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    put: impl Fn(&mut Vec<u8>, T),
) {
    let elements = elements.into_iter();
    out.put_u32_le(u32::try_from(elements.len()).expect("fewer than 4 billion of anything fit in memory"));
    for element in elements {
        put(out, element);
    }
}

/// The count sizes no allocation, because it may be damaged.
pub(crate) fn get_list<T>(
    from: &mut Bytes,
    get: impl Fn(&mut Bytes) -> Result<T, Invalid>,
) -> Result<Vec<T>, Invalid> {
    let count = from.try_get_u32_le().map_err(|_| Invalid::Damaged)?;
    (0..count).map(|_| get(from)).collect()
}

pub(crate) fn get_round(from: &mut Bytes) -> Result<RoundNumber, Invalid> {
    get_u64(from).map(RoundNumber)
}

/// Whether the checksum at the end is right.
pub(crate) fn is_intact(bytes: &[u8]) -> bool {
    bytes.split_last_chunk().is_some_and(|(content, sum)| crc32c::crc32c(content) == u32::from_le_bytes(*sum))
}
