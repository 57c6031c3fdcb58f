//! Comparisons of secrets.

use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

/// Whether both are equal. The time that this takes does not depend on where they differ.
pub(crate) fn is_equal(left: &[u8], right: &[u8]) -> bool {
    // The hashes have the same length, so the comparison does not end early.
    Sha256::digest(left).as_slice().ct_eq(&Sha256::digest(right)).into()
}
