//! What one manifest says about the files, and its bytes. A manifest of version 1 or 2 has everything whole.
//!
//! ```text
//! changes of version 3:  files u32 × (name · kept bytes u64 · extents) · folders u32 × (folder · whole u8 ·
//! parts) · parts to erase cuts of version 3:     cuts u32 × (name · kept bytes u64), first the own ones,
//! then those of the manifest before versions 1 and 2:      files u32 × (name · extents) · in version 2:
//! folders u32 × (folder · parts) · parts to erase name: folder · file (each a length u32 and bytes) extents:
//! u32 × (volume u64 · count u64 · at u64 · length u64) parts: u32 × (volume u64 · count u64)
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use milepost_engine::FileName;

use super::stored::Extent;
use crate::codec::{Invalid, Version, get_list, get_ref, get_text, get_u64, put_bytes, put_list, put_ref};
use crate::keys::ObjectRef;

/// The files that have lost bytes, each with the length that stays. One that keeps none was removed.
pub(super) type FileCuts = BTreeMap<FileName, u64>;

/// The cuts of a manifest, which a reader applies before its [`Changes`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cuts {
    pub(super) own: FileCuts,
    /// If the manifest before is lost, these tell which of the older extents are still true.
    pub(super) earlier: FileCuts,
}

/// The new extents of files, and the parts that hold unused bytes of folders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(super) files: Vec<FileChange>,
    pub(super) folders: Vec<FolderChange>,
    /// All parts with bytes of removed folders.
    pub(super) to_erase: Vec<ObjectRef>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileChange {
    pub(super) name: FileName,
    /// The extents follow this many bytes of the file as it was. With 0, the entry has the whole file.
    pub(super) kept_bytes: u64,
    pub(super) extents: Vec<Extent>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FolderChange {
    pub(super) folder: Arc<str>,
    /// Whether the parts replace the earlier ones, or add to them.
    pub(super) is_whole: bool,
    pub(super) parts: Vec<ObjectRef>,
}

impl Cuts {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for cuts in [&self.own, &self.earlier] {
            put_list(&mut out, cuts, |out, (name, kept_bytes)| {
                put_name(out, name);
                out.put_u64_le(*kept_bytes);
            });
        }
        out
    }

    pub(super) fn decode(mut bytes: Bytes) -> Result<Self, Invalid> {
        let get_cut = |from: &mut Bytes| Ok((get_name(from)?, get_u64(from)?));
        let own = get_list(&mut bytes, get_cut)?.into_iter().collect();
        let earlier = get_list(&mut bytes, get_cut)?.into_iter().collect();
        if bytes.is_empty() { Ok(Self { own, earlier }) } else { Err(Invalid::Damaged) }
    }
}

impl Changes {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_list(&mut out, &self.files, |out, file| {
            put_name(out, &file.name);
            out.put_u64_le(file.kept_bytes);
            put_list(out, &file.extents, put_extent);
        });
        put_list(&mut out, &self.folders, |out, folder| {
            put_bytes(out, folder.folder.as_bytes());
            out.put_u8(folder.is_whole.into());
            put_list(out, &folder.parts, put_ref);
        });
        put_list(&mut out, &self.to_erase, put_ref);
        out
    }

    pub(crate) fn decode(mut bytes: Bytes, version: Version) -> Result<Self, Invalid> {
        let files = get_list(&mut bytes, |from| {
            let name = get_name(from)?;
            let kept_bytes = if version == Version::Three { get_u64(from)? } else { 0 };
            Ok(FileChange { name, kept_bytes, extents: get_list(from, get_extent)? })
        })?;
        let mut changes = Self { files, ..Self::default() };
        if version > Version::One {
            changes.folders = get_list(&mut bytes, |from| {
                let folder = get_text(from)?.into();
                let is_whole =
                    version < Version::Three || from.try_get_u8().map_err(|_| Invalid::Damaged)? != 0;
                Ok(FolderChange { folder, is_whole, parts: get_list(from, get_ref)? })
            })?;
            changes.to_erase = get_list(&mut bytes, get_ref)?;
        }
        if bytes.is_empty() { Ok(changes) } else { Err(Invalid::Damaged) }
    }
}

fn put_name(out: &mut Vec<u8>, name: &FileName) {
    put_bytes(out, name.directory.as_bytes());
    put_bytes(out, name.name.as_bytes());
}

fn get_name(from: &mut Bytes) -> Result<FileName, Invalid> {
    Ok(FileName { directory: get_text(from)?.into(), name: get_text(from)?.into() })
}

fn put_extent(out: &mut Vec<u8>, extent: &Extent) {
    put_ref(out, &extent.object);
    out.put_u64_le(extent.at);
    out.put_u64_le(extent.length);
}

fn get_extent(from: &mut Bytes) -> Result<Extent, Invalid> {
    Ok(Extent { object: get_ref(from)?, at: get_u64(from)?, length: get_u64(from)? })
}
