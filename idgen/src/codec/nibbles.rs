//! Reads the 32 hexadecimal digits of a UUID.
//!
//! Every byte goes through the same arithmetic, without a table or a branch, so the compiler can use vector
//! instructions. It does so only for arrays in memory. That is why the loops are never inlined, and write to
//! their caller's array.

/// Reads upper and lower case. `None` if a byte is no digit.
#[inline]
pub(crate) fn decode(digits: &[u8; 32]) -> Option<[u8; 16]> {
    let mut bytes = [0; 16];
    pack(digits, &mut bytes).then_some(bytes)
}

/// Returns whether all digits are valid.
#[inline(never)]
fn pack(digits: &[u8; 32], bytes: &mut [u8; 16]) -> bool {
    let (mut values, mut excess) = ([0; 32], 0);
    for (value, digit) in values.iter_mut().zip(digits) {
        // Bytes below a range wrap around, so they end up above it.
        let (decimal, letter) = (digit.wrapping_sub(b'0'), (digit | 0x20).wrapping_sub(b'a'));
        excess |= decimal.saturating_sub(9).min(letter.saturating_sub(5));
        *value = decimal.min(letter.wrapping_add(10));
    }
    for (byte, pair) in bytes.iter_mut().zip(values.as_chunks().0) {
        let pair = u16::from_le_bytes(*pair);
        [*byte, _] = (pair << 4 | pair >> 8).to_le_bytes();
    }
    excess == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Hex;

    #[test]
    fn every_byte_in_every_place_is_read_as_the_table_reads_it() {
        let number = 0x0123_4567_89ab_cdef_f1e2_d3c4_b5a6_9780;
        for (place, byte) in (0..32).flat_map(|place| (0..=u8::MAX).map(move |byte| (place, byte))) {
            let mut digits = *Hex::encode_u128(number).as_bytes();
            digits[place] = byte;
            let expected = core::str::from_utf8(&digits).ok().and_then(|text| Hex::decode_u128(text).ok());
            assert_eq!(decode(&digits), expected.map(u128::to_be_bytes), "{byte:#x} at {place}");
        }
    }
}
