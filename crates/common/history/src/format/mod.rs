//! The stored format. Each log of a history is a sequence of chunks, and a chunk is a header and entries.
//!
//! | bytes | field |
//! | --- | --- |
//! | 3 | `MPH` |
//! | 1 | the version, 1 |
//! | 4 | the length of the chunk |
//! | 4 | CRC-32C of all that follows |
//! | 1 | the tier |
//! | 8 | when it was written, in milliseconds since 1970 |
//! | 4 | a random number of the recorder, so that a difference is never applied to a sample of another one |
//! | 4 | the length of the entries without compression |
//! | any | the id of the cluster, as a string |
//! | any | the entries, as one block of LZ4 |
//!
//! Numbers in the header are big-endian. An entry is its kind, the name of its group or topic, and its body;
//! both have a length, so a reader skips what it does not need. `events`, `samples`, `cursor` and `notes`
//! describe the bodies.

pub(crate) mod acknowledgements;
pub(crate) mod bytes;
pub(crate) mod cursor;
pub(crate) mod damage;
pub(crate) mod events;
mod filter;
mod memory;
pub(crate) mod notes;
pub(crate) mod rebalances;
mod row;
pub(crate) mod samples;
pub(crate) mod subscriptions;

use milepost_model::Timestamp;

use crate::tier::Tier;
use bytes::{Input, put_bytes};

pub use filter::{Filter, extract};

const MAGIC: &[u8; 3] = b"MPH";
const VERSION: u8 = 1;
/// The bytes at the start of a chunk from which [`ChunkHeader::parse`] reads.
pub const HEADER_BYTES: usize = 29;
/// The checksum covers the bytes of a chunk from this index on.
const CHECKED_FROM: usize = 12;
/// The largest chunk, with and without compression. Most have about 100 KB; only a group with megabytes of
/// metadata makes a large one.
pub const CHUNK_BYTES_MAX: usize = 16 << 20;
/// The number of Kafka's notation of a position: an offset, a leader epoch and metadata. The notation of
/// other systems is in `notes`.
const KAFKA_NOTATION: u8 = 0;

/// Why bytes are not a usable part of a history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The bytes do not begin as a chunk does.
    #[error("the data is not a history of milepost")]
    Foreign,
    /// A later version of milepost wrote the bytes.
    #[error(
        "the history has format version {0}, and this milepost reads only version {VERSION}; update milepost"
    )]
    Newer(u8),
    /// The bytes were changed after they were written.
    #[error("the history is damaged: {0}")]
    Damaged(&'static str),
    /// The bytes are the history of another cluster.
    #[error("the history belongs to the cluster {found:?}, not to {expected:?}")]
    OtherCluster {
        /// The id in the history.
        found: String,
        /// The id that the caller named.
        expected: String,
    },
}

/// A piece of one log of a history, which is stored whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The log.
    pub tier: Tier,
    /// When it was written. Its age counts from here.
    pub written: Timestamp,
    /// The bytes of the chunk, with the header.
    pub bytes: Vec<u8>,
}

/// The fields at the start of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkHeader {
    /// The length of the whole chunk.
    pub size_bytes: usize,
    /// The log that holds the chunk.
    pub tier: Tier,
    /// When it was written.
    pub written: Timestamp,
    pub(crate) writer: u32,
    checksum: u32,
    /// The length of its entries without compression. The time to read it depends on that.
    pub entries_bytes: usize,
}

impl ChunkHeader {
    /// Reads the first [`HEADER_BYTES`] of a chunk. It does not verify the checksum.
    ///
    /// # Errors
    /// If the bytes are not the header of a chunk of this version.
    pub fn parse(bytes: &[u8]) -> Result<Self, FormatError> {
        let mut input = Input(bytes.strip_prefix(MAGIC).ok_or(FormatError::Foreign)?);
        match input.byte()? {
            VERSION => {}
            // Versions begin at 1, so no milepost has written this.
            0 => return Err(FormatError::Foreign),
            version => return Err(FormatError::Newer(version)),
        }
        let size_bytes = u32::from_be_bytes(input.array()?) as usize;
        let checksum = u32::from_be_bytes(input.array()?);
        let tier = Tier::from_number(input.byte()?).ok_or(FormatError::Damaged("a chunk has no tier"))?;
        let written = Timestamp(i64::from_be_bytes(input.array()?));
        let writer = u32::from_be_bytes(input.array()?);
        let entries_bytes = u32::from_be_bytes(input.array()?) as usize;
        if size_bytes <= HEADER_BYTES || size_bytes.max(entries_bytes) > CHUNK_BYTES_MAX {
            return Err(FormatError::Damaged("a chunk has an impossible length"));
        }
        Ok(Self { size_bytes, tier, written, writer, checksum, entries_bytes })
    }

    /// Verifies the length and the checksum of a whole chunk. Returns its header and the id of its cluster.
    ///
    /// # Errors
    /// If the bytes are not one intact chunk of this version.
    pub fn verify(chunk: &[u8]) -> Result<(Self, &str), FormatError> {
        let header = Self::parse(chunk)?;
        if chunk.len() != header.size_bytes || crc32c::crc32c(&chunk[CHECKED_FROM..]) != header.checksum {
            return Err(FormatError::Damaged("the checksum of a chunk is wrong"));
        }
        Ok((header, Input(&chunk[HEADER_BYTES..]).text()?))
    }
}

/// What an entry describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Event = 1,
    /// A gap for all groups, or those of one partition of `__consumer_offsets`. It has no name.
    Gap,
    GroupGap,
    /// How far the recorder had read. The entry has no name.
    Cursor,
    GroupSample,
    LogSample,
    /// A note about another system than Kafka, an acknowledgement, a rebalance, a roster, a subscription
    /// or a command's poll.
    Note,
}

impl Kind {
    const ALL: [Self; 7] = [
        Self::Event,
        Self::Gap,
        Self::GroupGap,
        Self::Cursor,
        Self::GroupSample,
        Self::LogSample,
        Self::Note,
    ];
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: &'a str,
    pub(crate) body: &'a [u8],
}

impl Entry<'_> {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.push(self.kind as u8);
        put_bytes(out, self.name.as_bytes());
        put_bytes(out, self.body);
    }
}

/// Makes a chunk of entries.
pub(crate) fn seal(tier: Tier, written: Timestamp, writer: u32, cluster_id: &str, entries: &[u8]) -> Chunk {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("entries have a bound").to_be_bytes();

    let mut bytes = MAGIC.to_vec();
    bytes.push(VERSION);
    // The length and the checksum are filled in at the end.
    bytes.extend([0; 8]);
    bytes.push(tier.number());
    bytes.extend(written.0.to_be_bytes());
    bytes.extend(writer.to_be_bytes());
    bytes.extend(length(entries));
    put_bytes(&mut bytes, cluster_id.as_bytes());
    bytes.extend(lz4_flex::block::compress(entries));

    let size = length(&bytes);
    let checksum = crc32c::crc32c(&bytes[CHECKED_FROM..]);
    bytes[4..8].copy_from_slice(&size);
    bytes[8..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
    Chunk { tier, written, bytes }
}

/// A verified chunk, decompressed.
pub(crate) struct Opened<'a> {
    pub(crate) header: ChunkHeader,
    pub(crate) cluster_id: &'a str,
    entries: Vec<u8>,
}

impl<'a> Opened<'a> {
    /// Verifies and decompresses a chunk. If `expected` names a cluster, the chunk must belong to it.
    pub(crate) fn new(chunk: &'a [u8], expected: Option<&str>) -> Result<Self, FormatError> {
        let (header, cluster_id) = ChunkHeader::verify(chunk)?;
        if let Some(expected) = expected
            && expected != cluster_id
        {
            return Err(FormatError::OtherCluster { found: cluster_id.into(), expected: expected.into() });
        }

        // The id of the cluster lies between the header and the entries.
        let mut rest = Input(&chunk[HEADER_BYTES..]);
        rest.bytes()?;
        let entries = lz4_flex::block::decompress(rest.0, header.entries_bytes)
            .map_err(|_| FormatError::Damaged("a chunk cannot be decompressed"))?;
        Ok(Self { header, cluster_id, entries })
    }

    /// Calls `visit` with each entry, in order.
    pub(crate) fn for_each(
        &self,
        mut visit: impl FnMut(Entry<'_>) -> Result<(), FormatError>,
    ) -> Result<(), FormatError> {
        let mut input = Input(&self.entries);
        while !input.is_empty() {
            let number = input.byte()?;
            let Some(kind) = Kind::ALL.into_iter().find(|kind| *kind as u8 == number) else {
                return Err(FormatError::Damaged("an entry has an unknown kind"));
            };
            let name = input.text()?;
            let body = input.bytes()?;
            visit(Entry { kind, name, body })?;
        }
        Ok(())
    }
}

/// Reads the number of a position's notation, and fails unless it is Kafka's.
fn check_notation(input: &mut Input<'_>) -> Result<(), FormatError> {
    match input.byte()? {
        KAFKA_NOTATION => Ok(()),
        _ => Err(FormatError::Damaged("a position has an unknown notation")),
    }
}
