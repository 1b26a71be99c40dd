//! POSIX's basic and extended regular expressions, which are translated to advanced ones, and its character names.

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Flavor {
    Basic,
    Extended,
}

/// The names of the ASCII characters other than letters, in the order of their codes.
const CHARACTER_NAMES: &str = "NUL SOH STX ETX EOT ENQ ACK BEL/alert BS/backspace HT/tab LF/newline VT/vertical-tab \
    FF/form-feed CR/carriage-return SO SI DLE DC1 DC2 DC3 DC4 NAK SYN ETB CAN EM SUB ESC IS4/FS IS3/GS IS2/RS IS1/US \
    space exclamation-mark quotation-mark number-sign dollar-sign percent-sign ampersand apostrophe left-parenthesis \
    right-parenthesis asterisk plus-sign comma hyphen/hyphen-minus period/full-stop slash/solidus zero one two three \
    four five six seven eight nine colon semicolon less-than-sign equals-sign greater-than-sign question-mark \
    commercial-at left-square-bracket backslash/reverse-solidus right-square-bracket circumflex/circumflex-accent \
    underscore/low-line grave-accent left-brace/left-curly-bracket vertical-line right-brace/right-curly-bracket \
    tilde DEL";

pub(super) fn character_by_name(name: &str) -> Option<u32> {
    let mut named = (0..128u8).filter(|code| !code.is_ascii_alphabetic()).zip(CHARACTER_NAMES.split(' '));
    named.find(|(_, names)| names.split('/').any(|it| it == name)).map(|(code, _)| code.into())
}

/// Returns the length of a bracket expression after its opening bracket, if it is closed.
fn bracket_length(text: &str) -> Option<usize> {
    let rest = text.strip_prefix('^').unwrap_or(text);
    let mut rest = rest.strip_prefix(']').unwrap_or(rest);
    while !rest.starts_with(']') {
        rest = match [("[:", ":]"), ("[.", ".]"), ("[=", "=]")].into_iter().find(|(start, _)| rest.starts_with(start)) {
            Some((_, end)) => rest[2..].split_once(end)?.1,
            None => &rest[rest.chars().next()?.len_utf8()..],
        };
    }
    Some(text.len() - rest.len() + 1)
}

pub(super) fn to_advanced(pattern: &str, flavor: Flavor) -> String {
    let (mut out, mut chars, is_basic) = (String::new(), pattern.chars(), flavor == Flavor::Basic);
    // `start` is where the last group's content begins in the output.
    let (mut start, mut depth) = (0, 0usize);
    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        match c {
            '[' => {
                let (set, after) = rest.split_at(bracket_length(rest).unwrap_or(rest.len()));
                out.extend(["[", &set.replace('\\', r"\\")]);
                chars = after.chars();
            }
            '\\' => match chars.next() {
                Some('(') if is_basic => {
                    out.push('(');
                    start = out.len();
                }
                Some(c @ (')' | '{' | '}')) if is_basic => out.push(c),
                Some('<') if is_basic => out.push_str(r"\m"),
                Some('>') if is_basic => out.push_str(r"\M"),
                Some(c @ '1'..='9') if is_basic => out.push_str(&format!(r"(?:\{c})")),
                Some(c) if c.is_alphanumeric() => out.push(c),
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '|' | '+' | '?' | '(' | ')' | '{' | '}' if is_basic => out.extend(['\\', c]),
            '*' if is_basic && matches!(&out[start..], "" | "^") => out.push_str(r"\*"),
            '^' if is_basic && out.len() > start => out.push_str(r"\^"),
            '$' if is_basic && !rest.is_empty() && !rest.starts_with(r"\)") => out.push_str(r"\$"),
            ')' if depth == 0 => out.push_str(r"\)"),
            // As a bound it can only be a quantifier, which is invalid after another one or a parenthesis.
            '?' => out.push_str("{0,1}"),
            c => {
                depth = depth + usize::from(c == '(') - usize::from(c == ')');
                out.push(c);
            }
        }
    }
    out
}
