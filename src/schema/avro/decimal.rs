//! Converts Avro's decimals, which are big-endian two's-complement integers with a scale, to and from text.

/// The conversions take quadratic time, so a decimal type with more digits is treated as plain bytes.
pub(super) const PRECISION_MAX: usize = 1_000;

/// Formats a decimal as text. Returns `None` if it has more than `PRECISION_MAX` bytes, which no supported precision needs.
pub(super) fn to_text(bytes: &[u8], scale: usize) -> Option<String> {
    if bytes.len() > PRECISION_MAX {
        return None;
    }
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    let mut magnitude = bytes.to_vec();
    if is_negative {
        negate(&mut magnitude);
    }
    let mut reversed = Vec::new();
    while reversed.len() <= scale || magnitude.iter().any(|byte| *byte != 0) {
        let mut remainder = 0_u16;
        for byte in &mut magnitude {
            let value = remainder * 256 + u16::from(*byte);
            (*byte, remainder) = ((value / 10) as u8, value % 10);
        }
        reversed.push(char::from(b'0' + remainder as u8));
    }
    if scale > 0 {
        reversed.insert(scale, '.');
    }
    reversed.extend(is_negative.then_some('-'));
    Some(reversed.into_iter().rev().collect())
}

/// Encodes `text` as a decimal. Returns `None` unless it is a plain decimal number that fits without rounding. `size_bytes` is the size of the
/// underlying type if that is `fixed`.
pub(super) fn from_text(
    text: &str,
    precision: usize,
    scale: usize,
    size_bytes: Option<usize>,
) -> Option<Vec<u8>> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits = format!("{whole}{fraction:0<scale$}");
    let is_number = !whole.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit());
    let digits = digits.trim_start_matches('0');
    if !is_number
        || fraction.len() > scale
        || digits.len() > precision
        || size_bytes > Some(PRECISION_MAX)
    {
        return None;
    }
    let mut bytes = vec![0_u8; (digits.len() / 2 + 2).max(size_bytes.unwrap_or(0))];
    for digit in digits.bytes() {
        let mut carry = u16::from(digit - b'0');
        for byte in bytes.iter_mut().rev() {
            let value = u16::from(*byte) * 10 + carry;
            (*byte, carry) = (value as u8, value >> 8);
        }
    }
    if text.starts_with('-') {
        negate(&mut bytes);
    }
    let only_repeats_sign = |pair: &&[u8]| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff]);
    let needed_bytes = bytes.len() - bytes.windows(2).take_while(only_repeats_sign).count();
    let size_bytes = size_bytes.unwrap_or(needed_bytes);
    (needed_bytes <= size_bytes).then(|| bytes[bytes.len() - size_bytes..].to_vec())
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decimal_is_exact_or_refused() {
        assert_eq!(from_text("-1.28", 3, 2, None), Some(vec![0x80]));
        assert_eq!(from_text("1.280", 3, 2, None), Some(vec![0, 0x80]));
        assert_eq!(to_text(&[0xfb], 3).unwrap(), "-0.005");
        for wrong in ["1.234", "12.3", "1e2", "", "-", "١"] {
            assert_eq!(from_text(wrong, 3, 2, None), None, "{wrong}");
        }
        assert_eq!(from_text("128", 3, 0, Some(1)), None);
    }

    proptest::proptest! {
        #[test]
        fn a_decimal_agrees_with_i128(number: i128, scale in 0..45_usize) {
            let bytes = number.to_be_bytes();
            assert_eq!(to_text(&bytes, 0).unwrap(), number.to_string());
            let text = to_text(&bytes, scale).unwrap();
            assert_eq!(from_text(&text, 45, scale, Some(16)).unwrap(), bytes);
        }
    }
}
