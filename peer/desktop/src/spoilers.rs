//! Hides a message's spoilers, and changes nothing else. The rules are those of `peer/page/talk/spoilers.ts`.

const MARK: &str = "||";

pub(crate) fn without_spoilers(text: &str) -> String {
    let text = text.replace(['\u{202d}', '\u{202e}'], "");
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let (mut shown, mut start, mut at) = (String::new(), 0, 0);
    while at < lines.len() {
        let is_blank = lines[at].trim_matches([' ', '\t', '\r', '\n']).is_empty();
        let Some(count) = code_block_lines(&lines[at..]).or(is_blank.then_some(1)) else {
            at += 1;
            continue;
        };
        shown += &hide_in_paragraph(&lines[start..at].concat());
        shown += &lines[at..at + count].concat();
        at += count;
        start = at;
    }
    shown + &hide_in_paragraph(&lines[start..].concat())
}

/// Returns the length of the code block that the lines start with.
fn code_block_lines(lines: &[&str]) -> Option<usize> {
    let (opening, _) = fence(lines.first()?)?;
    let closes = |line: &&str| fence(line).is_some_and(|(ticks, rest)| ticks >= opening && rest.trim().is_empty());
    Some(lines[1..].iter().position(closes)? + 2)
}

/// Returns the number of a fence's backticks, and the text after them.
fn fence(line: &str) -> Option<(usize, &str)> {
    let unindented = line.trim_start_matches(' ');
    let rest = unindented.trim_start_matches('`');
    let ticks = unindented.len() - rest.len();
    (line.len() - unindented.len() <= 3 && ticks >= 3 && !rest.contains('`')).then_some((ticks, rest))
}

/// Overwrites the code spans of a line, and keeps its length.
fn mask_code(line: &str) -> String {
    let (mut masked, mut open, mut at) = (line.to_owned(), None, 0);
    for run in line.as_bytes().chunk_by(|one, next| one == next) {
        let end = at + run.len();
        match open {
            None if run[0] == b'`' => open = Some((at, run)),
            Some((start, ticks)) if ticks == run => {
                masked.replace_range(start..end, &"x".repeat(end - start));
                open = None;
            }
            _ => {}
        }
        at = end;
    }
    masked
}

fn is_enclosed(text: &str) -> bool {
    let marks = text.as_bytes().chunk_by(|one, next| one == next).filter(|run| b"*_~[]".contains(&run[0])).count();
    text.trim_matches(' ') == text && !text.contains('\n') && marks.is_multiple_of(2)
}

fn hide_in_paragraph(paragraph: &str) -> String {
    let masked: String = paragraph.split_inclusive('\n').map(mask_code).collect();
    let is_unclear =
        paragraph.contains("\\|") || paragraph.contains("\\`") || masked.contains('`') || masked.contains("|||");
    let text = if is_unclear { paragraph } else { &masked };
    let (mut shown, mut at) = (String::new(), 0);
    while let Some((before, rest)) = text[at..].split_once(MARK) {
        let (Some(next), Some(last @ 1..)) = (rest.find(MARK), rest.rfind(MARK)) else { break };
        let is_pair = !is_unclear && is_enclosed(&rest[..next]);
        shown += &paragraph[at..at + before.len()];
        shown += "(spoiler)";
        at += before.len() + 2 * MARK.len() + if is_pair { next } else { last };
    }
    shown + &paragraph[at..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hides_what_the_page_hides() {
        for case in include_str!("../../../tests/web/spoilers.txt").lines().map(|line| line.replace('¶', "\n")) {
            let (typed, shown) = case.split_once(" => ").unwrap_or((&case, &case));
            assert_eq!(without_spoilers(typed), shown);
        }
    }
}
