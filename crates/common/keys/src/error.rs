//! Why a key or a certificate cannot be used.

use milepost_login::pem::PemError;

/// Why a key or a certificate cannot be used. No message contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text is not valid PEM.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// The content has no known format.
    #[error("the content is empty, cut short, or not PEM, DER, JKS or PKCS12")]
    Format,
    /// The content has no known binary format, and is not valid text.
    #[error("the content is not DER, JKS or PKCS12; if it is PEM, {0}")]
    Binary(String),
    /// A store of this format is damaged.
    #[error("the {0} store is damaged; export it again")]
    Damaged(&'static str),
    /// The password does not open the store.
    #[error("the password of the store is missing or wrong, or the store is damaged")]
    StorePassword,
    /// The password does not decrypt the key.
    #[error("the private key is encrypted, and its password is missing or wrong")]
    KeyPassword,
    /// A format or an algorithm that is not supported.
    #[error("{0} is not supported; convert the file to PKCS12 or PEM with a current keytool or openssl")]
    Unsupported(String),
    /// The store has no key with a certificate.
    #[error("the store has no private key with a certificate; specify the key store, not the trust store")]
    NoKey,
    /// The store has no certificate.
    #[error("the store has no certificate; import the certificate of the authority")]
    NoAuthority,
    /// TLS cannot sign with the key.
    #[error(
        "cannot use the private key; use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519"
    )]
    Unusable,
    /// The key and the certificate are no pair.
    #[error("the private key does not belong to the first certificate")]
    Mismatch,
}

impl KeyError {
    /// The message, with the setting to check if a password is the reason. `store_setting` has the password
    /// of the store.
    #[must_use]
    pub fn with_setting(&self, store_setting: &str) -> String {
        match self {
            Self::StorePassword => format!("{self}; check {store_setting}"),
            Self::KeyPassword => format!("{self}; check ssl.key.password"),
            _ => self.to_string(),
        }
    }
}
