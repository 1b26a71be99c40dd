//! The kinds of token that the text search parser finds.

macro_rules! kinds {
    ($($kind:ident $alias:literal $description:literal)*) => {
        #[derive(Clone, Copy, PartialEq)]
        pub(super) enum Kind { $($kind),* }

        /// Each kind with its alias and description, in the order of their ids.
        pub(super) const KINDS: &[(Kind, &str, &str)] = &[$((Kind::$kind, $alias, $description)),*];
    };
}

kinds! {
    AsciiWord "asciiword" "Word, all ASCII"
    Word "word" "Word, all letters"
    NumWord "numword" "Word, letters and digits"
    Email "email" "Email address"
    Url "url" "URL"
    Host "host" "Host"
    Scientific "sfloat" "Scientific notation"
    Version "version" "Version number"
    NumPart "hword_numpart" "Hyphenated word part, letters and digits"
    Part "hword_part" "Hyphenated word part, all letters"
    AsciiPart "hword_asciipart" "Hyphenated word part, all ASCII"
    Blank "blank" "Space symbols"
    Tag "tag" "XML tag"
    Protocol "protocol" "Protocol head"
    NumHyphenated "numhword" "Hyphenated word, letters and digits"
    AsciiHyphenated "asciihword" "Hyphenated word, all ASCII"
    Hyphenated "hword" "Hyphenated word, all letters"
    UrlPath "url_path" "URL path"
    File "file" "File or path name"
    Decimal "float" "Decimal notation"
    Signed "int" "Signed integer"
    Unsigned "uint" "Unsigned integer"
    Entity "entity" "XML entity"
}

impl Kind {
    pub(super) fn id(self) -> i32 {
        self as i32 + 1
    }

    /// True if the token's parts follow it as tokens of their own.
    pub(super) fn is_compound(self) -> bool {
        matches!(self, Kind::Url | Kind::NumHyphenated | Kind::AsciiHyphenated | Kind::Hyphenated)
    }

    pub(super) fn is_number(self) -> bool {
        matches!(self, Kind::Scientific | Kind::Version | Kind::Decimal | Kind::Signed | Kind::Unsigned)
    }

    pub(super) fn is_indexed(self) -> bool {
        !matches!(self, Kind::Blank | Kind::Tag | Kind::Protocol | Kind::Entity)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    pub(super) text: &'a str,
}
