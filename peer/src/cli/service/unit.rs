//! The text of the systemd user unit.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::run::PERMANENT_ERRORS;
use crate::api::{ApiError, ErrorCode};
use crate::cli::print;

/// The unit file key that holds the pool id and marks the file as generated. systemd ignores keys that start with `X-`.
const POOL_ID_KEY: &str = "X-RockpoolPool=";

/// The parameters from which the unit file is generated.
pub(super) struct Unit<'a> {
    pub(super) program: &'a Path,
    pub(super) home: &'a Path,
    pub(super) pool_id: &'a str,
    pub(super) pool_name: &'a str,
    /// More options for `service run`.
    pub(super) options: Vec<String>,
    /// The folder of the local socket, if that is not the home folder. The service must use the same socket folder as
    /// the CLI commands.
    pub(super) temporary_folder: Option<&'a Path>,
}

impl Unit<'_> {
    pub(super) fn render(&self) -> Result<String, ApiError> {
        let Unit { pool_id, .. } = self;
        let (program, home) = (quote_program_path(self.program)?, quote_argument(self.home.as_os_str()));
        let options: String = self.options.iter().flat_map(|option| [" ", option]).collect();
        let name = print::sanitize_line(self.pool_name).replace('%', "%%");
        let statuses = PERMANENT_ERRORS.iter().map(|code| code.exit_code().to_string());
        let mut statuses: Vec<String> = statuses.collect();
        statuses.dedup();
        let environment = self.temporary_folder.map_or_else(String::new, |folder| {
            let mut assignment = OsString::from("TMPDIR=");
            assignment.push(folder);
            format!("Environment={}\n", quote_word(&assignment))
        });
        Ok(format!(
            "\
# Written by `rockpool service install`, which replaces this file. Keep changes in a drop-in: systemctl --user edit
[Unit]
Description=Rockpool: keeps the pool {name} open
Documentation=man:rockpool-service(1)
StartLimitIntervalSec=0
{POOL_ID_KEY}{pool_id}

[Service]
# It needs no network to start, and retries temporary errors itself, with back-off.
ExecStart={program} --home {home} -v service run {pool_id}{options}
{environment}# Restart after a crash, but not after `rockpool close` or an error that only the user can fix.
Restart=on-failure
RestartSec=10
RestartPreventExitStatus={}
NoNewPrivileges=yes

[Install]
WantedBy=default.target
",
            statuses.join(" ")
        ))
    }
}

/// Returns the unit's name, which is unique per home folder. `default_home` gets the plain `rockpool.service`.
pub(super) fn unit_name(home: &Path, default_home: Option<&Path>) -> String {
    if Some(home) == default_home {
        return "rockpool.service".to_owned();
    }
    format!("rockpool-{}.service", &blake3::hash(home.as_os_str().as_encoded_bytes()).to_hex()[..12])
}

/// Returns the pool id from a unit that this program wrote, or `None` for any other file.
pub(super) fn parse_pool_id(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix(POOL_ID_KEY))
}

/// Quotes the program path for `ExecStart`. systemd does not expand `$` in it, and rejects some characters even when
/// escaped.
fn quote_program_path(path: &Path) -> Result<String, ApiError> {
    if path.as_os_str().as_encoded_bytes().iter().any(|byte| byte.is_ascii_control() || b"\"'\\".contains(byte)) {
        let text = format!(
            "systemd cannot run {}: the path has a quote, backslash or control character. Move the program",
            print::format_path(path)
        );
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    Ok(quote_word(path.as_os_str()))
}

fn quote_argument(text: &OsStr) -> String {
    quote_word(text).replace('$', "$$")
}

/// Quotes one word by the rules of systemd.syntax(7), with `%` specifiers escaped.
fn quote_word(text: &OsStr) -> String {
    let hex = |bytes: &[u8]| bytes.iter().flat_map(|byte| ["\\x".to_owned(), hex::encode([*byte])]).collect::<String>();
    let mut word = String::from('"');
    for chunk in text.as_encoded_bytes().utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => word.extend(['\\', character]),
                '%' => word.push_str("%%"),
                _ if matches!(character, ' '..='~') || character.is_alphanumeric() => word.push(character),
                _ => word.push_str(&hex(character.to_string().as_bytes())),
            }
        }
        word.push_str(&hex(chunk.invalid()));
    }
    word.push('"');
    word
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit<'a>(program: &'a str, home: &'a [u8], pool_name: &'a str) -> Unit<'a> {
        let (program, home) = (Path::new(program), rockpool_os::name::path(home));
        Unit { program, home, pool_id: "ab12", pool_name, options: Vec::new(), temporary_folder: None }
    }

    #[test]
    fn paths_are_quoted_for_systemd() {
        let mut unit = unit("/opt/$my 100%/rockpool", b"/h/a b%h$HOME\"'\\\n\xff\xc3\xa9", "reef");
        unit.temporary_folder = Some(Path::new("/t/$x %t"));
        let text = unit.render().unwrap();
        let expected =
            r#"ExecStart="/opt/$my 100%%/rockpool" --home "/h/a b%%h$$HOME\"'\\\x0a\xffé" -v service run ab12"#;
        assert!(text.lines().any(|line| line == expected), "{text}");
        assert!(text.lines().any(|line| line == r#"Environment="TMPDIR=/t/$x %%t""#), "{text}");
        assert!(text.lines().any(|line| line == "RestartPreventExitStatus=2 3 4 7"), "{text}");
        assert_eq!(parse_pool_id(&text), Some("ab12"));
    }

    #[test]
    fn a_pool_name_cannot_add_or_join_lines() {
        let plain = unit("/bin/rockpool", b"/h", "reef").render().unwrap();
        let text = unit("/bin/rockpool", b"/h", "%h\r\nExecStartPre=/bin/false\\").render().unwrap();
        assert_eq!(text.split(['\n', '\r']).count(), plain.split('\n').count(), "{text}");
        assert!(text.contains("pool %%h") && !text.contains("\\\n"), "{text}");
    }

    #[test]
    fn a_program_path_that_systemd_refuses_is_an_error() {
        assert_eq!(unit("/it's/rockpool", b"/h", "reef").render().unwrap_err().code, ErrorCode::Invalid);
    }

    #[test]
    fn each_home_has_its_own_unit() {
        let default = Some(Path::new("/home/ann/.rockpool"));
        assert_eq!(unit_name(Path::new("/home/ann/.rockpool"), default), "rockpool.service");
        assert_ne!(unit_name(Path::new("/a"), default), unit_name(Path::new("/b"), default));
    }
}
