//! Which characters are letters under a collation, and how their case changes.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Letters {
    /// The rules of the C library for Unicode, which map one character to one. The database has these.
    #[default]
    Simple,
    /// The collations `C` and `POSIX`, in which only ASCII has letters.
    Ascii,
    /// ICU's rules, which depend on the context and may change the length.
    Full,
    /// ICU's rules for the languages in which the letter I keeps or lacks its dot in both cases.
    Turkic,
}

/// Upper-cases one character. One that would expand to several (`ß`) is unchanged.
pub(super) fn uppercase_char(c: char) -> char {
    let mut mapped = c.to_uppercase();
    if mapped.len() == 1 { mapped.next().unwrap_or(c) } else { c }
}

/// Lower-cases one character. Only `İ` would expand to several, and becomes `i`.
pub(super) fn lowercase_char(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

impl Letters {
    /// Returns the rules for `C` or an ICU collation's language tag.
    pub(super) fn of_locale(tag: &str) -> Letters {
        match tag.split('-').next() {
            Some("C") => Letters::Ascii,
            Some("tr" | "az") => Letters::Turkic,
            _ => Letters::Full,
        }
    }

    pub(super) fn is_icu(self) -> bool {
        matches!(self, Letters::Full | Letters::Turkic)
    }

    /// Returns false for a character that has no case and belongs to no class.
    pub(super) fn knows(self, c: char) -> bool {
        self != Letters::Ascii || c.is_ascii()
    }

    pub(super) fn lowercase(self, text: &str) -> String {
        match self {
            Letters::Simple => text.chars().map(lowercase_char).collect(),
            Letters::Ascii => text.to_ascii_lowercase(),
            Letters::Full => text.to_lowercase(),
            Letters::Turkic => text.replace('I', "ı").replace('İ', "i").to_lowercase(),
        }
    }

    pub(super) fn uppercase(self, text: &str) -> String {
        match self {
            Letters::Simple => text.chars().map(uppercase_char).collect(),
            Letters::Ascii => text.to_ascii_uppercase(),
            Letters::Full => text.to_uppercase(),
            Letters::Turkic => text.replace('i', "İ").to_uppercase(),
        }
    }

    /// Implements `initcap`: upper-cases the first letter of each word and lower-cases the rest.
    pub(super) fn capitalize(self, text: &str) -> String {
        let (mut out, mut rest) = (String::with_capacity(text.len()), text);
        while let Some(first) = rest.chars().next() {
            let (word, after) = rest.split_at(self.word_length(rest).max(first.len_utf8()));
            let (head, tail) = word.split_at(first.len_utf8());
            let head = self.uppercase(head);
            let mut expanded = head.chars();
            out.extend(expanded.next());
            out.push_str(&self.lowercase(&[expanded.as_str(), tail].concat()));
            rest = after;
        }
        out
    }

    /// Returns the bytes of the word that a text starts with. For ICU, some punctuation inside does not end it.
    fn word_length(self, text: &str) -> usize {
        let joins = |at: usize, c: char| match c {
            '_' => at > 0,
            '\'' | '’' | '.' => {
                text[..at].ends_with(char::is_alphabetic) && text[at + c.len_utf8()..].starts_with(char::is_alphabetic)
            }
            _ => false,
        };
        let is_inside = |at: usize, c: char| (self.knows(c) && c.is_alphanumeric()) || (self.is_icu() && joins(at, c));
        text.char_indices().find(|(at, c)| !is_inside(*at, *c)).map_or(text.len(), |(at, _)| at)
    }
}
