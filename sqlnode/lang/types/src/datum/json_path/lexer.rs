//! Splits an SQL/JSON path into tokens.

use crate::error::{Result, SqlError, SqlState};

const PUNCTUATION: &str = "?%$.[]{}()|&!=<>@#,*:-+/";
const TWO_CHARACTER_SYMBOLS: [&str; 8] = ["&&", "||", "**", "<=", ">=", "==", "<>", "!="];

#[derive(Clone, PartialEq)]
pub(super) enum Token<'a> {
    Symbol(&'a str),
    Number(&'a str),
    /// A keyword or an unquoted key.
    Word(String),
    String(String),
    Variable(String),
    End,
}

pub(super) fn syntax_error(problem: &str, near: &str) -> SqlError {
    let place = if near.is_empty() { "end".to_owned() } else { format!("or near \"{near}\"") };
    SqlError::new(SqlState::SYNTAX_ERROR, format!("{problem} at {place} of jsonpath input"))
}

fn word_length(text: &str) -> usize {
    text.find(|c: char| PUNCTUATION.contains(c) || c.is_ascii_whitespace() || c == '"' || c == '\\')
        .unwrap_or(text.len())
}

/// Returns the length of the number at the start of `text`, or 0.
fn number_length(text: &str) -> usize {
    let after_digits = |from: usize| from + text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let mut end = if text.starts_with('0') { 1 } else { after_digits(0) };
    if text[end..].starts_with('.') && after_digits(end + 1) > 1 {
        end = after_digits(end + 1);
    }
    if end > 0 && text[end..].starts_with(['e', 'E']) {
        let exponent = end + 1 + usize::from(text[end + 1..].starts_with(['+', '-']));
        if after_digits(exponent) > exponent {
            end = after_digits(exponent);
        }
    }
    end
}

pub(super) struct Lexer<'a> {
    pub(super) rest: &'a str,
}

impl<'a> Lexer<'a> {
    fn take(&mut self, length: usize) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(length);
        taken
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    pub(super) fn next_token(&mut self) -> Result<Token<'a>> {
        self.rest = self.rest.trim_ascii_start();
        while self.eat("/*") {
            let (_, rest) = self.rest.split_once("*/").ok_or_else(|| syntax_error("unexpected end of comment", ""))?;
            self.rest = rest.trim_ascii_start();
        }
        let (text, number) = (self.rest, number_length(self.rest));
        Ok(if text.is_empty() {
            Token::End
        } else if number > 0 && word_length(text) <= number + 1 {
            if word_length(&text[number..]) > 0 {
                return Err(syntax_error("trailing junk after numeric literal", &text[..number]));
            }
            Token::Number(self.take(number))
        } else if self.eat("\"") {
            Token::String(self.quoted()?)
        } else if self.eat("$\"") {
            Token::Variable(self.quoted()?)
        } else if text.starts_with('$') && word_length(&text[1..]) > 0 {
            Token::Variable(self.take(1 + word_length(&text[1..]))[1..].to_owned())
        } else if text.starts_with(|c| PUNCTUATION.contains(c)) {
            let is_long = TWO_CHARACTER_SYMBOLS.iter().any(|symbol| text.starts_with(symbol));
            Token::Symbol(self.take(1 + usize::from(is_long)))
        } else {
            Token::Word(self.unescape(word_length)?)
        })
    }

    fn quoted(&mut self) -> Result<String> {
        let text = self.unescape(|rest| rest.find(['"', '\\']).unwrap_or(rest.len()))?;
        if self.eat("\"") { Ok(text) } else { Err(syntax_error("unexpected end of quoted string", "")) }
    }

    /// Reads runs of plain characters and the escapes between them.
    fn unescape(&mut self, run_length: fn(&str) -> usize) -> Result<String> {
        let mut text = self.take(run_length(self.rest)).to_owned();
        while self.eat("\\") {
            text.push(self.escape()?);
            text.push_str(self.take(run_length(self.rest)));
        }
        Ok(text)
    }

    fn escape(&mut self) -> Result<char> {
        let letter = self.rest.chars().next().ok_or_else(|| syntax_error("unexpected end after backslash", ""))?;
        self.take(letter.len_utf8());
        let mut code = match letter {
            'b' => 0x08,
            't' => 0x09,
            'n' => 0x0a,
            'v' => 0x0b,
            'f' => 0x0c,
            'r' => 0x0d,
            'x' => self.hex_digits(2, 2)?,
            'u' => self.code_point()?,
            other => other.into(),
        };
        if (0xd800..0xdc00).contains(&code)
            && self.eat("\\u")
            && let low @ 0xdc00..0xe000 = self.code_point()?
        {
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        match char::from_u32(code) {
            Some('\0') => Err(SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")),
            Some(c) => Ok(c),
            None => Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type jsonpath")
                .with_detail("A Unicode escape is out of range, or is half of a surrogate pair.")),
        }
    }

    fn code_point(&mut self) -> Result<u32> {
        if !self.eat("{") {
            return self.hex_digits(4, 4);
        }
        let code = self.hex_digits(1, 6)?;
        if self.eat("}") { Ok(code) } else { Err(syntax_error("invalid escape sequence", "{")) }
    }

    fn hex_digits(&mut self, min: usize, max: usize) -> Result<u32> {
        let digits = self.take(self.rest.bytes().take(max).take_while(u8::is_ascii_hexdigit).count());
        let code = u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() >= min);
        code.ok_or_else(|| syntax_error("invalid escape sequence", digits))
    }
}
