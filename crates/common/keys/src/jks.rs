//! Java's own format of key stores: a list of entries, then a hash of the password and the list.

use milepost_login::content;
use sha1::{Digest as _, Sha1};

use crate::cipher::utf16;
use crate::element::exactly;
use crate::error::KeyError;
use crate::store::{Entry, Store};

pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const HASH_BYTES: usize = 20;
/// The format hashes these words between the password and the entries.
const HASHED_WORDS: &str = "Mighty Aphrodite";
const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
const DAMAGED: KeyError = KeyError::Damaged("JKS");

/// Without a password the hash is not checked, as in Java. Only keys are encrypted.
pub(crate) fn open(bytes: &[u8], password: &str) -> Result<Store, KeyError> {
    let mut reader = Reader(bytes);
    let store = reader.store().ok_or(DAMAGED)?;
    let body = &bytes[..bytes.len() - reader.0.len()];
    // Java ignores what follows the hash, such as a line end.
    let hash: [u8; HASH_BYTES] = reader.array().ok_or(DAMAGED)?;

    let expected = Sha1::new().chain_update(utf16(password)).chain_update(HASHED_WORDS).chain_update(body);
    if !password.is_empty() && expected.finalize().as_slice() != hash {
        return Err(KeyError::StorePassword);
    }
    Ok(store)
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn store(&mut self) -> Option<Store> {
        let _magic = self.number()?;
        let version = self.number()?;
        let count = self.number()?;
        let mut store = Store::default();
        for _ in 0..count {
            let kind = self.number()?;
            self.skip_text()?;
            let _created: [u8; 8] = self.array()?;
            match kind {
                PRIVATE_KEY => {
                    let key = self.bytes()?;
                    let chain =
                        (0..self.number()?).map(|_| self.certificate(version)).collect::<Option<_>>()?;
                    store.entries.push(Entry { key, decrypt, chain });
                }
                TRUSTED_CERTIFICATE => store.trusted.push(self.certificate(version)?),
                _ => return None,
            }
        }
        Some(store)
    }

    fn certificate(&mut self, version: u32) -> Option<Vec<u8>> {
        // Version 2 names the type of each certificate.
        if version > 1 {
            self.skip_text()?;
        }
        self.bytes()
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let size = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..size).map(<[u8]>::to_vec)
    }

    fn skip_text(&mut self) -> Option<()> {
        let size = usize::from(u16::from_be_bytes(self.array()?));
        self.0.split_off(..size).map(drop)
    }

    fn number(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }
}

/// A key is stored as a salt, the key masked with a chain of hashes, and a hash of the key.
fn decrypt(encrypted: &[u8], password: &str) -> Result<Vec<u8>, KeyError> {
    let data = exactly(encrypted).and_then(|[_algorithm, data]| content(data)).ok_or(DAMAGED)?;
    let (salt, rest) = data.split_first_chunk::<HASH_BYTES>().ok_or(DAMAGED)?;
    let (masked, check) = rest.split_last_chunk::<HASH_BYTES>().ok_or(DAMAGED)?;
    let hash = |bytes: &[u8]| Sha1::new().chain_update(utf16(password)).chain_update(bytes).finalize();
    let mask = std::iter::successors(Some(hash(salt)), |last| Some(hash(last))).flatten();
    let key: Vec<u8> = masked.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
    if hash(&key).as_slice() == check { Ok(key) } else { Err(KeyError::KeyPassword) }
}
