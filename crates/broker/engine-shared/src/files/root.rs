//! The objects of one manifest. Up to version 2 it is a single object. In version 3, a *root* names *pieces*
//! and earlier manifests, so that no object grows with the data.
//!
//! ```text
//! versions 1 and 2:  magic "MPck" · version u8 · document (length u32, bytes) · changes · CRC u32
//! root:              magic "MPck" · 3 · files u64 · bytes u64 · earlier manifests u32 × (volume u64 · count
//! u64) ·
//!                    document · cuts · changes · CRC u32
//! each of these:     0 · length u32 · bytes;  or  1 · pieces u32 × (volume u64 · count u64)
//! piece:             magic "MPpc" · 3 · bytes · CRC u32
//! ```

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes};

use super::changes::{Changes, Cuts};
use super::stored::Totals;
use crate::VolumeSettings;
use crate::codec::{
    self, Invalid, Version, get_bytes, get_list, get_ref, get_u64, put_bytes, put_list, put_ref,
};
use crate::keys::ObjectRef;

const MAGIC: u32 = u32::from_le_bytes(*b"MPck");
const PIECE_MAGIC: u32 = u32::from_le_bytes(*b"MPpc");
/// The bytes of a piece beside its content.
const PIECE_FRAME_BYTES: usize = 9;
/// Content up to the size of a part divided by this number stays in the root, which saves requests. A root
/// stays as long as its changes do.
const PARTS_OF_INLINE: usize = 32;

/// The document, the cuts or the changes of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Inline(Bytes),
    Pieces(Vec<ObjectRef>),
}

/// The object that a round names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Root {
    pub(crate) name: ObjectRef,
    pub(super) version: Version,
    pub(super) size_bytes: u64,
    /// `None` below version 3.
    pub(super) totals: Option<Totals>,
    /// The manifests whose changes come before its own, oldest first.
    pub(super) earlier: Vec<ObjectRef>,
    pub(super) document: Content,
    pub(super) cuts: Content,
    pub(super) changes: Content,
}

/// What the next manifest says about the files.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(super) totals: Totals,
    pub(super) earlier: Vec<ObjectRef>,
    pub(super) cuts: Cuts,
    pub(super) changes: Changes,
}

/// A manifest as objects. The pieces must be durable before the root is written.
pub(crate) struct Encoded {
    /// The content of each; see [`piece_of`].
    pub(crate) pieces: VecDeque<(ObjectRef, Bytes)>,
    pub(crate) root: Root,
    pub(crate) root_bytes: Bytes,
    /// The size of all these objects, about.
    pub(super) size_bytes: u64,
}

impl Content {
    pub(super) fn pieces(&self) -> &[ObjectRef] {
        match self {
            Self::Inline(_) => &[],
            Self::Pieces(pieces) => pieces,
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Inline(bytes) => {
                out.put_u8(0);
                put_bytes(out, bytes);
            }
            Self::Pieces(pieces) => {
                out.put_u8(1);
                put_list(out, pieces, put_ref);
            }
        }
    }

    fn get(from: &mut Bytes) -> Result<Self, Invalid> {
        match from.try_get_u8() {
            Ok(0) => get_bytes(from).map(Self::Inline),
            Ok(1) => get_list(from, get_ref).map(Self::Pieces),
            _ => Err(Invalid::Damaged),
        }
    }
}

impl Root {
    pub(crate) fn decode(name: ObjectRef, bytes: Bytes) -> Result<Self, Invalid> {
        let size_bytes = bytes.len() as u64;
        let (version, mut rest) = codec::begin(bytes, MAGIC)?;
        if version < Version::Three {
            let document = Content::Inline(get_bytes(&mut rest)?);
            let cuts = Content::Inline(Cuts::default().encode().into());
            let changes = Content::Inline(rest);
            return Ok(Self {
                name,
                version,
                size_bytes,
                totals: None,
                earlier: Vec::new(),
                document,
                cuts,
                changes,
            });
        }

        let totals = Some(Totals { files: get_u64(&mut rest)?, bytes: get_u64(&mut rest)? });
        let earlier = get_list(&mut rest, get_ref)?;
        let document = Content::get(&mut rest)?;
        let cuts = Content::get(&mut rest)?;
        let changes = Content::get(&mut rest)?;
        let is_in_order = earlier.iter().chain([&name]).is_sorted_by(|previous, next| previous < next);
        if !rest.is_empty() || !is_in_order {
            return Err(Invalid::Damaged);
        }
        Ok(Self { name, version, size_bytes, totals, earlier, document, cuts, changes })
    }

    /// The pieces that later manifests need too.
    pub(super) fn lasting_pieces(&self) -> Vec<ObjectRef> {
        [self.cuts.pieces(), self.changes.pieces()].concat()
    }

    /// Decodes everything that the root itself contains. For fuzzing.
    pub(crate) fn decode_inline(&self) -> Result<(), Invalid> {
        if let (Content::Inline(cuts), Content::Inline(changes)) = (&self.cuts, &self.changes) {
            Cuts::decode(cuts.clone())?;
            Changes::decode(changes.clone(), self.version)?;
        }
        Ok(())
    }
}

impl Draft {
    /// Encodes the manifest with its document. The objects get the names after `last`.
    pub(crate) fn encode(
        &self,
        document: &Bytes,
        settings: &VolumeSettings,
        last: &mut ObjectRef,
    ) -> Encoded {
        let mut out = Vec::new();
        out.put_u32_le(MAGIC);
        out.put_u8(Version::Three as u8);
        out.put_u64_le(self.totals.files);
        out.put_u64_le(self.totals.bytes);
        put_list(&mut out, &self.earlier, put_ref);
        let mut pieces = VecDeque::new();
        for content in [document.clone(), self.cuts.encode().into(), self.changes.encode().into()] {
            split(content, settings.part_bytes, last, &mut pieces).put(&mut out);
        }

        let root_bytes = codec::finish(out);
        let root = Root::decode(last.take_next(), root_bytes.clone()).expect("it was just encoded");
        let size_bytes = root.size_bytes + pieces.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
        Encoded { pieces, root, root_bytes, size_bytes }
    }
}

/// Adds the content to `pieces`, unless it is small.
fn split(
    mut content: Bytes,
    part_bytes: usize,
    last: &mut ObjectRef,
    pieces: &mut VecDeque<(ObjectRef, Bytes)>,
) -> Content {
    if content.len() <= part_bytes / PARTS_OF_INLINE {
        return Content::Inline(content);
    }
    let piece_bytes = part_bytes.saturating_sub(PIECE_FRAME_BYTES).max(1);
    let mut names = Vec::new();
    while !content.is_empty() {
        let name = last.take_next();
        names.push(name);
        pieces.push_back((name, content.split_to(piece_bytes.min(content.len()))));
    }
    Content::Pieces(names)
}

/// The object of a piece with this content.
pub(crate) fn piece_of(content: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(content.len() + PIECE_FRAME_BYTES);
    out.put_u32_le(PIECE_MAGIC);
    out.put_u8(Version::Three as u8);
    out.put_slice(content);
    codec::finish(out)
}

/// The content of a piece.
pub(super) fn content_of(piece: Bytes) -> Result<Bytes, Invalid> {
    codec::begin(piece, PIECE_MAGIC).map(|(_, content)| content)
}

#[cfg(test)]
mod tests {
    use milepost_engine::conformance::name;

    use super::*;
    use crate::files::Extent;
    use crate::files::changes::{FileChange, FolderChange};

    fn object(count: u64) -> ObjectRef {
        ObjectRef { volume: 2, count }
    }

    fn draft() -> Draft {
        let extents = vec![Extent { object: object(4), at: 5, length: 6 }];
        let file = FileChange { name: name("t", "f"), kept_bytes: 7, extents };
        let folder = FolderChange { folder: "u".into(), is_whole: false, parts: vec![object(3)] };
        let changes = Changes { files: vec![file], folders: vec![folder], to_erase: vec![object(1)] };
        let cuts = Cuts { own: [(name("t", "g"), 0)].into(), earlier: [(name("t", "f"), 9)].into() };
        Draft { totals: Totals { files: 1, bytes: 13 }, earlier: vec![object(2)], cuts, changes }
    }

    fn encoded(part_bytes: usize) -> Encoded {
        let settings = VolumeSettings { part_bytes, ..VolumeSettings::default() };
        draft().encode(&Bytes::from_static(b"doc"), &settings, &mut object(9))
    }

    /// The reference to an object of the second volume, in hexadecimal.
    fn at(count: &str) -> String {
        format!("0200000000000000{count}00000000000000")
    }

    /// The object with these bytes in hexadecimal, and a checksum.
    fn object_from_hex(text: &str) -> Bytes {
        let byte = |start: usize| u8::from_str_radix(&text[start..start + 2], 16).unwrap();
        codec::finish((0..text.len()).step_by(2).map(byte).collect())
    }

    /// The object in hexadecimal, without its checksum.
    fn hex(bytes: &[u8]) -> String {
        bytes[..bytes.len() - 4].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[track_caller]
    fn assert_decodes_unless_damaged(bytes: &Bytes, expected: Changes) {
        let root = Root::decode(object(10), bytes.clone()).unwrap();
        assert_eq!(root.document, Content::Inline("doc".into()));
        let Content::Inline(changes) = root.changes else { panic!("they are small") };
        assert_eq!(Changes::decode(changes, root.version), Ok(expected));

        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1;
            assert_eq!(Root::decode(root.name, damaged.into()), Err(Invalid::Damaged));
        }
    }

    #[test]
    fn a_manifest_comes_back_and_damage_is_found() {
        assert_decodes_unless_damaged(&encoded(8 << 20).root_bytes, draft().changes);
    }

    #[test]
    fn versions_one_and_two_are_read() {
        let document = "03000000646f63";
        let files =
            format!("010000000100000074010000006601000000{}05000000000000000600000000000000", at("04"));
        let folders = format!("01000000010000007501000000{}", at("03"));
        let to_erase = format!("01000000{}", at("01"));
        let mut whole = draft().changes;
        whole.files[0].kept_bytes = 0;
        whole.folders[0].is_whole = true;

        let first = object_from_hex(&format!("4d50636b01{document}{files}"));
        assert_decodes_unless_damaged(&first, Changes { files: whole.files.clone(), ..Changes::default() });
        let second = object_from_hex(&format!("4d50636b02{document}{files}{folders}{to_erase}"));
        assert_decodes_unless_damaged(&second, whole);
    }

    /// These bytes are in users' stores. A change needs a new version and a new format level.
    #[test]
    fn the_bytes_of_version_three_never_change() {
        let root = [
            "4d50636b03",
            "0100000000000000",
            "0d00000000000000",
            &format!("01000000{}", at("02")),
            "0003000000646f63",
            &format!("0101000000{}", at("0a")),
            &format!("0101000000{}", at("0b")),
        ];
        let cuts = [
            "4d50706303",
            "01000000010000007401000000670000000000000000",
            "01000000010000007401000000660900000000000000",
        ];
        let changes = [
            "4d50706303",
            "01000000010000007401000000660700000000000000",
            &format!("01000000{}05000000000000000600000000000000", at("04")),
            &format!("0100000001000000750001000000{}", at("03")),
            &format!("01000000{}", at("01")),
        ];
        let encoded = encoded(200);
        assert_eq!((encoded.root.name, hex(&encoded.root_bytes)), (object(12), root.concat()));
        let pieces: Vec<_> = encoded.pieces.iter().map(|(_, content)| hex(&piece_of(content))).collect();
        assert_eq!(pieces, [cuts.concat(), changes.concat()]);
    }
}
