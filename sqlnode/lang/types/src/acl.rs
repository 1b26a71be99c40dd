//! Privileges, and the text form of the entries of an access control list (PostgreSQL's `aclitem`).

use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};

/// The letter and keyword of each privilege, by bit. The catalog stores these bits.
const PRIVILEGE_NAMES: [(char, &str); 12] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
];
/// The distance from a privilege's bit to that of its grant option.
const OPTION_SHIFT: u32 = 16;

/// A set of privileges and grant options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Privileges(pub u32);

impl Privileges {
    pub const NONE: Self = Self(0);
    pub const INSERT: Self = Self(1);
    pub const SELECT: Self = Self(1 << 1);
    pub const UPDATE: Self = Self(1 << 2);
    pub const DELETE: Self = Self(1 << 3);
    pub const TRUNCATE: Self = Self(1 << 4);
    pub const REFERENCES: Self = Self(1 << 5);
    pub const TRIGGER: Self = Self(1 << 6);
    pub const EXECUTE: Self = Self(1 << 7);
    pub const USAGE: Self = Self(1 << 8);
    pub const CREATE: Self = Self(1 << 9);
    pub const TEMPORARY: Self = Self(1 << 10);
    pub const CONNECT: Self = Self(1 << 11);

    /// Looks up a privilege by its keyword, in any case. The obsolete `RULE` is the empty set.
    pub fn by_name(name: &str) -> Option<Self> {
        match name.to_ascii_uppercase().as_str() {
            "RULE" => Some(Self::NONE),
            "TEMP" => Some(Self::TEMPORARY),
            name => PRIVILEGE_NAMES.iter().position(|(_, known)| *known == name).map(|bit| Self(1 << bit)),
        }
    }

    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    pub fn contains(self, other: Self) -> bool {
        self & other == other
    }

    pub fn intersects(self, other: Self) -> bool {
        !(self & other).is_empty()
    }

    /// Returns the grant options for these privileges.
    pub fn options(self) -> Self {
        Self(self.0 << OPTION_SHIFT)
    }

    pub fn with_options(self) -> Self {
        self | self.options()
    }

    /// Returns the privileges whose grant options are in this set.
    pub fn grantable(self) -> Self {
        Self(self.0 >> OPTION_SHIFT)
    }

    /// Returns the keyword of each privilege, and whether the set has its grant option.
    pub fn names(self) -> impl Iterator<Item = (&'static str, bool)> {
        self.members().map(|((_, name), is_grantable)| (name, is_grantable))
    }

    fn members(self) -> impl Iterator<Item = ((char, &'static str), bool)> {
        let held = PRIVILEGE_NAMES.into_iter().enumerate().filter(move |(bit, _)| self.contains(Self(1 << bit)));
        held.map(move |(bit, names)| (names, self.grantable().contains(Self(1 << bit))))
    }
}

impl BitOr for Privileges {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Privileges {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Privileges {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl FromIterator<Privileges> for Privileges {
    fn from_iter<I: IntoIterator<Item = Self>>(sets: I) -> Self {
        sets.into_iter().fold(Self::NONE, Self::bitor)
    }
}

/// What one role has granted to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclItem {
    /// A role's name, or [`AclItem::PUBLIC`].
    pub grantee: String,
    pub grantor: String,
    pub privileges: Privileges,
}

impl AclItem {
    /// The grantee that stands for all roles.
    pub const PUBLIC: &str = "";

    pub fn new(grantee: &str, grantor: &str, privileges: Privileges) -> Self {
        AclItem { grantee: grantee.to_owned(), grantor: grantor.to_owned(), privileges }
    }

    /// Parses the form `grantee=letters/grantor`.
    pub fn parse(text: &str) -> Option<Self> {
        let (grantee, rest) = split_role_name(text);
        let (letters, rest) = rest.strip_prefix('=')?.split_once('/')?;
        let (grantor, rest) = split_role_name(rest);
        let (mut privileges, mut last) = (Privileges::NONE, Privileges::NONE);
        for letter in letters.chars() {
            last = match letter {
                '*' => last.options(),
                _ => Privileges(1 << PRIVILEGE_NAMES.iter().position(|(known, _)| *known == letter)?),
            };
            privileges = privileges | last;
        }
        (rest.is_empty() && !grantor.is_empty()).then_some(AclItem { grantee, grantor, privileges })
    }
}

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Returns the possibly quoted name that a text starts with, and the rest.
fn split_role_name(text: &str) -> (String, &str) {
    let (mut name, mut is_quoted, mut chars) = (String::new(), false, text.char_indices().peekable());
    while let Some((at, c)) = chars.next() {
        match c {
            '"' if is_quoted && chars.next_if(|(_, next)| *next == '"').is_some() => name.push(c),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted || is_plain(c) => name.push(c),
            _ => return (name, &text[at..]),
        }
    }
    (name, "")
}

pub(crate) fn quote_role_name(name: &str) -> String {
    if name.chars().all(is_plain) { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

impl fmt::Display for AclItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}=", quote_role_name(&self.grantee))?;
        for ((letter, _), is_grantable) in self.privileges.members() {
            write!(f, "{letter}{}", if is_grantable { "*" } else { "" })?;
        }
        write!(f, "/{}", quote_role_name(&self.grantor))
    }
}

/// How a role is related to another, of which it is a direct or indirect member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleMembership {
    /// True if the member has the role's privileges without `SET ROLE`.
    pub inherits: bool,
    /// True if the member may grant the role to others.
    pub is_admin: bool,
}
