//! The variable-length integers of a record: seven bits a byte, low bits first, zigzag for signed numbers.

use crate::Malformed;

/// The maximum length of a 32-bit number.
const MAX_VARINT_BYTES: u32 = 5;
/// The maximum length of a 64-bit number.
const MAX_VARLONG_BYTES: u32 = 10;

/// Reads a signed 32-bit number from the beginning of `bytes` and removes it.
#[inline(always)]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Result<i32, Malformed> {
    if let [first @ 0..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Ok(unzigzag(u64::from(*first)) as i32);
    }
    if let [low, high @ 0..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Ok(unzigzag(u64::from(low & 0x7f) | u64::from(*high) << 7) as i32);
    }
    let raw = take_unsigned(bytes, MAX_VARINT_BYTES)?;
    let raw = u32::try_from(raw).map_err(|_| Malformed::Varint)?;
    Ok(unzigzag(u64::from(raw)) as i32)
}

/// Reads a signed 64-bit number from the beginning of `bytes` and removes it.
#[inline(always)]
pub(crate) fn take_varlong(bytes: &mut &[u8]) -> Result<i64, Malformed> {
    if let [first @ 0..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Ok(unzigzag(u64::from(*first)));
    }
    take_unsigned(bytes, MAX_VARLONG_BYTES).map(unzigzag)
}

fn take_unsigned(bytes: &mut &[u8], max_bytes: u32) -> Result<u64, Malformed> {
    let mut value = 0u64;
    for index in 0..max_bytes {
        let (&byte, rest) = bytes.split_first().ok_or(Malformed::Ends)?;
        *bytes = rest;
        let shift = 7 * index;
        let bits = u64::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return Err(Malformed::Varint);
        }
        value |= bits << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed::Varint)
}

/// Writes a signed number of either width to the beginning of `out`, which has room for it. Returns the rest.
#[inline(always)]
pub(crate) fn put(out: &mut [u8], value: i64) -> &mut [u8] {
    let mut rest = zigzag(value);
    let mut at = 0;
    while rest >= 0x80 {
        out[at] = rest as u8 | 0x80;
        rest >>= 7;
        at += 1;
    }
    out[at] = rest as u8;
    &mut out[at + 1..]
}

/// The number of bytes that [`put`] writes.
#[inline(always)]
pub(crate) fn size(value: i64) -> usize {
    match zigzag(value) {
        0..0x80 => 1,
        0x80..0x4000 => 2,
        large => (64 - large.leading_zeros() as usize).div_ceil(7),
    }
}

const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

#[inline]
const fn unzigzag(raw: u64) -> i64 {
    (raw >> 1) as i64 ^ -((raw & 1) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_can_be_read() {
        for value in
            [0, -1, 1, 63, -64, 64, -65, 300, i64::from(i32::MAX), i64::from(i32::MIN), i64::MAX, i64::MIN]
        {
            let mut bytes = vec![0; size(value)];
            assert!(put(&mut bytes, value).is_empty(), "{value}");
            assert_eq!(take_varlong(&mut bytes.as_slice()), Ok(value));
            let narrow = take_varint(&mut bytes.as_slice());
            match i32::try_from(value) {
                Ok(value) => assert_eq!(narrow, Ok(value)),
                Err(_) => assert_eq!(narrow, Err(Malformed::Varint)),
            }
        }
    }

    #[test]
    fn endless_and_truncated_numbers_are_refused() {
        assert_eq!(take_varint(&mut [0x80; 5].as_slice()), Err(Malformed::Varint));
        assert_eq!(take_varint(&mut [0xff, 0xff, 0xff, 0xff, 0x10].as_slice()), Err(Malformed::Varint));
        let mut wide = [0xff; 10];
        wide[9] = 0x02;
        assert_eq!(take_varlong(&mut wide.as_slice()), Err(Malformed::Varint), "65 bits");
        assert_eq!(take_varlong(&mut [0x80; 11].as_slice()), Err(Malformed::Varint));
        assert_eq!(take_varint(&mut [0x80; 4].as_slice()), Err(Malformed::Ends));
        assert_eq!(take_varlong(&mut [].as_slice()), Err(Malformed::Ends));
    }
}
