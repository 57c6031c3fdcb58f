//! Stores of PKCS12 (RFC 7292), as keytool, OpenSSL and Bouncy Castle write them.

use hmac::{KeyInit as _, Mac as _, SimpleHmac};
use milepost_login::{Field, content, field, parts};
use sha2::digest::Digest;
use sha2::digest::block_api::BlockSizeUser;

use crate::ber;
use crate::cipher::{Derivation, Purpose, decrypt, decrypt_key};
use crate::element::{SEQUENCE, exactly, identifier};
use crate::error::KeyError;
use crate::store::{Decrypt, Entry, Store};

/// `INTEGER 3`, with which every store begins.
const VERSION: &[u8] = &[2, 1, 3];
const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
/// The attribute that a key and its certificate share.
const KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which Java marks a trusted certificate.
const TRUSTED: &str = "2.16.840.1.113894.746875.1.1";
/// The most certificates in the chain of a key.
const CHAIN_MAX: usize = 16;
const DAMAGED: KeyError = KeyError::Damaged("PKCS12");

/// A key or a certificate with its attributes.
struct Bag {
    kind: String,
    value: Vec<u8>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

pub(crate) fn is_store(bytes: &[u8]) -> bool {
    ber::header(bytes).is_some_and(|(tag, _, rest)| tag == SEQUENCE && rest.starts_with(VERSION))
}

pub(crate) fn open(bytes: &[u8], password: &str) -> Result<Store, KeyError> {
    // Java ignores what follows the store, such as a line end.
    let (whole, _rest) = ber::first(bytes).ok_or(DAMAGED)?;
    let fields = parts(&whole).ok_or(DAMAGED)?;
    let safes = fields.get(1).and_then(|safes| content(typed(safes)?.1)).ok_or(DAMAGED)?;
    if let Some(mac) = fields.get(2) {
        check_mac(mac, safes, password)?;
    }
    let mut bags = Vec::new();
    let safes = ber::whole(safes).ok_or(DAMAGED)?;
    for safe in parts(&safes).ok_or(DAMAGED)? {
        let plain = plain(safe, password)?;
        for element in parts(&plain).ok_or(DAMAGED)? {
            bags.push(bag(element).ok_or(DAMAGED)?);
        }
    }
    Ok(store(&bags))
}

/// The type and the value of an element that has both.
fn typed(element: &[u8]) -> Option<(String, &[u8])> {
    let fields = parts(element)?;
    Some((identifier(fields.first()?)?, content(fields.get(1)?)?))
}

fn check_mac(mac: &[u8], data: &[u8], password: &str) -> Result<(), KeyError> {
    let read = || {
        let fields = parts(mac)?;
        let (digest, parameters) = fields.split_first()?;
        let [algorithm, expected] = exactly(digest)?;
        Some((
            identifier(parts(algorithm)?.first()?)?,
            content(expected)?,
            Derivation::new(password, parameters)?,
        ))
    };
    let (algorithm, expected, derivation) = read().ok_or(DAMAGED)?;
    let fits = match algorithm.as_str() {
        "1.3.14.3.2.26" => mac_fits::<sha1::Sha1>,
        "2.16.840.1.101.3.4.2.1" => mac_fits::<sha2::Sha256>,
        "2.16.840.1.101.3.4.2.2" => mac_fits::<sha2::Sha384>,
        "2.16.840.1.101.3.4.2.3" => mac_fits::<sha2::Sha512>,
        _ => return Err(KeyError::Unsupported(format!("the integrity check {algorithm}"))),
    };
    if fits(&derivation, data, expected) { Ok(()) } else { Err(KeyError::StorePassword) }
}

fn mac_fits<D: Digest + BlockSizeUser>(derivation: &Derivation<'_>, data: &[u8], expected: &[u8]) -> bool {
    let key = derivation.derive::<D>(Purpose::Mac, <D as Digest>::output_size());
    SimpleHmac::<D>::new_from_slice(&key)
        .is_ok_and(|mac| mac.chain_update(data).verify_slice(expected).is_ok())
}

/// The list of bags in one part of the store.
fn plain(safe: &[u8], password: &str) -> Result<Vec<u8>, KeyError> {
    let (kind, value) = typed(safe).ok_or(DAMAGED)?;
    match kind.as_str() {
        DATA => content(value).and_then(ber::whole).ok_or(DAMAGED),
        ENCRYPTED_DATA => {
            let [_type, algorithm, data] =
                parts(value).and_then(|all| exactly(all.get(1)?)).ok_or(DAMAGED)?;
            decrypt(algorithm, &ber::implicit_octets(data).ok_or(DAMAGED)?, password)?
                .ok_or(KeyError::StorePassword)
        }
        _ => Err(KeyError::Unsupported(format!("the content {kind}"))),
    }
}

fn bag(element: &[u8]) -> Option<Bag> {
    let (kind, value) = typed(element)?;
    let value = if kind == CERTIFICATE_BAG { content(typed(value)?.1)? } else { value };
    let attributes = parts(element)?.get(2).map_or(Some(Vec::new()), |all| parts(all))?;
    let attribute =
        |name| attributes.iter().filter_map(|encoded| typed(encoded)).find(|(found, _)| found == name);
    Some(Bag {
        kind,
        value: value.to_vec(),
        key_id: attribute(KEY_ID).map(|(_, id)| id.to_vec()),
        is_trusted: attribute(TRUSTED).is_some(),
    })
}

fn store(bags: &[Bag]) -> Store {
    let certificates: Vec<&Bag> = bags.iter().filter(|bag| bag.kind == CERTIFICATE_BAG).collect();
    let entry = |bag: &Bag| {
        let decrypt: Decrypt = match bag.kind.as_str() {
            KEY_BAG => |key, _| Ok(key.to_vec()),
            ENCRYPTED_KEY_BAG => decrypt_key,
            _ => return None,
        };
        Some(Entry { key: bag.value.clone(), decrypt, chain: chain(bag, &certificates) })
    };
    let entries: Vec<Entry> = bags.iter().filter_map(entry).collect();
    // OpenSSL marks no certificate as trusted, but a store without a key has no other purpose.
    let trusted = certificates.iter().filter(|bag| bag.is_trusted || entries.is_empty());
    Store { trusted: trusted.map(|bag| bag.value.clone()).collect(), entries }
}

/// The certificate of a key, then those that signed it. A store has them in any order.
fn chain(key: &Bag, certificates: &[&Bag]) -> Vec<Vec<u8>> {
    let own = certificates.iter().find(|bag| bag.key_id == key.key_id);
    let links = std::iter::successors(own, |last| {
        let issuer = field(&last.value, Field::Issuer);
        let is_root = issuer == field(&last.value, Field::Subject);
        certificates.iter().find(|bag| !is_root && field(&bag.value, Field::Subject) == issuer)
    });
    links.take(CHAIN_MAX).map(|bag| bag.value.clone()).collect()
}
