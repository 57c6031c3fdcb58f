//! Certificates and keys in PEM. In settings the text may be on one line with blanks instead of line ends, as
//! Kafka accepts it.

use der::{Reader as _, SliceReader};
use milepost_properties::input;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// Why a text does not have the certificates or the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// The bytes are not valid text.
    #[error("{0}")]
    Text(String),
    /// A block has no end.
    #[error("a PEM block begins with {BEGIN}…{DASHES} but has no {END}…{DASHES}")]
    Unfinished,
    /// There is no certificate.
    #[error("the file contains no PEM certificate")]
    NoCertificate,
    /// A certificate is damaged.
    #[error("cannot read the certificates: {0}")]
    Certificate(String),
    /// The private key cannot be read.
    #[error("cannot read the private key: {0}")]
    Key(String),
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// The certificates in a text, at least one.
///
/// # Errors
/// [`PemError`].
pub fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&blocks(text)?).collect();
    match read {
        Ok(found) if found.is_empty() => Err(PemError::NoCertificate),
        Ok(found) => found.into_iter().map(without_uses).collect(),
        Err(error) => Err(PemError::Certificate(error.to_string())),
    }
}

/// In a `TRUSTED CERTIFICATE`, OpenSSL appends the uses for which it trusts or rejects the certificate.
fn without_uses(block: CertificateDer<'static>) -> Result<CertificateDer<'static>, PemError> {
    /// The tag of the list of rejected uses.
    const REJECTED: u8 = 0xa0;
    let Ok(certificate) = SliceReader::new(&block).and_then(|mut reader| reader.tlv_bytes()) else {
        return Ok(block);
    };
    let uses = crate::parts(&block[certificate.len()..]).unwrap_or_default();
    if uses.iter().any(|part| part.starts_with(&[REJECTED])) {
        let why =
            "OpenSSL has marked one as rejected; remove it, or clear the mark with `openssl x509 -clrreject`";
        return Err(PemError::Certificate(why.to_owned()));
    }
    Ok(certificate.to_vec().into())
}

/// The first private key in a text.
///
/// # Errors
/// [`PemError`].
pub fn private_key(text: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    PrivateKeyDer::from_pem_slice(&blocks(text)?).map_err(|error| {
        let is_encrypted = sections(text).is_ok_and(|all| all.iter().any(Section::is_encrypted));
        let why =
            if is_encrypted { "it is encrypted; decrypt it with `openssl pkey`" } else { &error.to_string() };
        PemError::Key(why.to_owned())
    })
}

/// One block of PEM.
pub struct Section {
    /// What the block contains, such as `CERTIFICATE`.
    pub label: String,
    /// The text between the first and the last line.
    pub body: String,
}

impl Section {
    /// Whether it is an encrypted key, of PKCS8 or in OpenSSL's older form.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.label.starts_with("ENCRYPTED") || self.body.contains("DEK-Info:")
    }
}

/// The blocks of a text. Text between them is ignored.
///
/// # Errors
/// [`PemError::Text`] and [`PemError::Unfinished`].
pub fn sections(bytes: &[u8]) -> Result<Vec<Section>, PemError> {
    let text = input::decode(bytes).map_err(|error| PemError::Text(error.to_string()))?;
    // Some users write a line end as a backslash and an n.
    let text = text.replace("\\n", "\n");
    let mut sections = Vec::new();
    let mut rest = text.as_str();
    while let Some((_, block)) = rest.split_once(BEGIN) {
        let parts = block.split_once(DASHES).and_then(|(label, after)| {
            let (body, after) = after.split_once(END)?;
            Some((label, body, after.split_once(DASHES)?.1))
        });
        let (label, body, after) = parts.ok_or(PemError::Unfinished)?;
        sections.push(Section { label: label.to_owned(), body: body.to_owned() });
        rest = after;
    }
    Ok(sections)
}

/// The blocks that are not encrypted, with normal line ends.
fn blocks(text: &[u8]) -> Result<Vec<u8>, PemError> {
    let mut blocks = String::new();
    for Section { label, body } in sections(text)?.into_iter().filter(|section| !section.is_encrypted()) {
        let label = label.strip_prefix("TRUSTED ").unwrap_or(&label);
        let body: String = body.split_whitespace().collect();
        blocks += &format!("{BEGIN}{label}{DASHES}\n{body}\n{END}{label}{DASHES}\n");
    }
    Ok(blocks.into_bytes())
}

/// Whether this is PEM, as opposed to a Java key store.
#[must_use]
pub fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(BEGIN.len()).any(|window| window == BEGIN.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_may_be_on_one_line() {
        let lines = "-----BEGIN CERTIFICATE-----\nAAAABBBB\n-----END CERTIFICATE-----\n";
        for text in [
            "-----BEGIN CERTIFICATE-----\nAAAA\nBBBB\n-----END CERTIFICATE-----",
            "-----BEGIN CERTIFICATE----- AAAA  BBBB -----END CERTIFICATE-----",
            "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAAA\r\nBBBB\r\n-----END CERTIFICATE-----\r\n",
            "-----BEGIN CERTIFICATE-----\\nAAAA\\nBBBB\\n-----END CERTIFICATE-----\\n",
            "subject=CN = localhost\n-----BEGIN CERTIFICATE-----AAAABBBB-----END CERTIFICATE-----\nissuer=x",
        ] {
            assert_eq!(String::from_utf8(blocks(text.as_bytes()).unwrap()).unwrap(), lines, "{text:?}");
        }
        let two = format!("{lines} {lines}");
        assert_eq!(blocks(two.as_bytes()).unwrap(), format!("{lines}{lines}").into_bytes());
    }

    #[test]
    fn a_file_is_text_like_any_other() {
        let lines = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        let utf16: Vec<u8> = format!("\u{feff}{lines}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(blocks(&utf16).unwrap(), lines.as_bytes());

        let latin1 = [lines.as_bytes(), b"subject=M\xfcller\n"].concat();
        assert_eq!(
            blocks(&latin1).unwrap_err().to_string(),
            "line 4 is not valid text; save the file as UTF-8"
        );
    }

    #[test]
    fn a_block_without_an_end_is_refused_with_a_clear_message() {
        for text in ["-----BEGIN CERTIFICATE-----\nAAAA\n", "-----BEGIN CERTIFICATE"] {
            let error = blocks(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains("but has no -----END"), "{error}");
        }
        assert_eq!(blocks(b"no").unwrap(), b"");
        assert!(is_pem(b"x\n-----BEGIN CERTIFICATE-----") && !is_pem(b"\xfe\xed\xfe\xed"));
    }
}
