//! Encrypted keys in PEM: those of PKCS8, and OpenSSL's older form with the header `DEK-Info`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use milepost_login::parts;
use milepost_login::pem::{PemError, Section};

use crate::cipher::{cbc, decrypt_key};
use crate::error::KeyError;

/// The first bytes of the initialisation vector are the salt.
const SALT_BYTES: usize = 8;

/// The key in DER.
pub(crate) fn decrypt(section: &Section, password: &str) -> Result<Vec<u8>, KeyError> {
    let damaged = || KeyError::Pem(PemError::Key("its encrypted text is damaged".to_owned()));
    let decoded =
        |text: &str| STANDARD.decode(text.split_whitespace().collect::<String>()).map_err(|_| damaged());
    let Some((_, rest)) = section.body.split_once("DEK-Info:") else {
        return decrypt_key(&decoded(&section.body)?, password);
    };
    let (header, text) = rest.trim_start().split_once(char::is_whitespace).ok_or_else(damaged)?;
    let (cipher, vector) = header.split_once(',').ok_or_else(damaged)?;
    let vector = hexadecimal(vector).ok_or_else(damaged)?;
    let data = decoded(text)?;
    let salt = vector.get(..SALT_BYTES).ok_or_else(damaged)?;
    let first = Md5::new().chain_update(password).chain_update(salt).finalize();
    let second = Md5::new().chain_update(first).chain_update(password).chain_update(salt).finalize();
    let key = [first.as_slice(), second.as_slice()].concat();
    let plain = match cipher {
        "AES-128-CBC" => cbc::<aes::Aes128>(&key[..16], &vector, &data),
        "AES-192-CBC" => cbc::<aes::Aes192>(&key[..24], &vector, &data),
        "AES-256-CBC" => cbc::<aes::Aes256>(&key, &vector, &data),
        "DES-EDE3-CBC" => cbc::<des::TdesEde3>(&key[..24], &vector, &data),
        _ => return Err(KeyError::Unsupported(format!("the encryption {cipher:?}"))),
    };
    plain.filter(|plain| parts(plain).is_some()).ok_or(KeyError::KeyPassword)
}

fn hexadecimal(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}
