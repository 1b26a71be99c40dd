//! Secrets that people copy by hand: Crockford's base 32 in groups of four, with one character that shows a slip.

const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// Five bits of each byte.
pub(crate) fn digits<const N: usize>(chance: [u8; N]) -> [u8; N] {
    chance.map(|byte| byte % 32)
}

/// The digits as a polynomial over GF(32): differs after any one wrong digit, and after any two neighbours were swapped.
fn check(digits: &[u8]) -> u8 {
    let doubled = |sum: u8| (sum << 1) ^ if sum & 16 == 0 { 0 } else { 0b10_0101 };
    digits.iter().fold(0, |sum, digit| doubled(sum ^ digit))
}

pub(crate) fn write(digits: &[u8]) -> String {
    let mut text = String::new();
    for (at, digit) in digits.iter().chain([&check(digits)]).enumerate() {
        if at > 0 && at % 4 == 0 {
            text.push('-');
        }
        text.push(ALPHABET[usize::from(*digit)].into());
    }
    text
}

/// Minds neither case, spaces and dashes, nor letters that look like digits.
pub(crate) fn read<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digit = |letter: u8| match letter.to_ascii_uppercase() {
        b'O' => Some(0),
        b'I' | b'L' => Some(1),
        letter => (0..32).find(|digit| ALPHABET[usize::from(*digit)] == letter),
    };
    let letters = text.bytes().filter(|letter| *letter != b'-' && !letter.is_ascii_whitespace());
    let all: Vec<u8> = letters.map(digit).collect::<Option<_>>()?;
    let (last, digits) = all.split_last()?;
    digits.try_into().ok().filter(|_| check(digits) == *last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_single_slip_and_swap_is_noticed() {
        let digits = [0, 1, 31, 16, 7, 20, 9];
        let text = write(&digits);
        assert_eq!(read(&text.to_lowercase().replace('0', "o").replace('1', " l")), Some(digits));
        let right = text.replace('-', "").into_bytes();
        let is_read = |letters: &[u8]| read::<7>(str::from_utf8(letters).unwrap()).is_some();
        for at in 0..right.len() {
            for letter in ALPHABET {
                let mut typed = right.clone();
                typed[at] = *letter;
                assert_eq!(is_read(&typed), typed == right);
            }
            let mut typed = right.clone();
            typed.swap(at, at.saturating_sub(1));
            assert_eq!(is_read(&typed), typed == right);
            assert!(!is_read(&right[..at]));
        }
    }
}
