//! Tilde expansion for paths. A shell expands `~` only unquoted at the start of a word, so not in `--to=~/in`.

use clap::builder::{PathBufValueParser, TypedValueParser};
use rockpool_os::machine::USER_FOLDER_VARIABLE;
use std::path::{Path, PathBuf};

/// Returns a clap parser for path arguments that expands `~`.
pub(super) fn value_parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| expand_tilde(&path, user_home_dir()))
}

/// Resolves a path typed in the chat against the working directory.
pub(super) fn resolve_typed_path(text: &str) -> Result<PathBuf, String> {
    let path = expand_tilde(Path::new(text), user_home_dir())?;
    Ok(std::path::absolute(&path).unwrap_or(path))
}

fn user_home_dir() -> Option<PathBuf> {
    std::env::var_os(USER_FOLDER_VARIABLE).filter(|home| !home.is_empty()).map(PathBuf::from)
}

/// Expands `~` and `~/x` to the user's home directory. `~user` is not supported.
fn expand_tilde(path: &Path, home: Option<PathBuf>) -> Result<PathBuf, String> {
    let mut components = path.components();
    let first = components.next().map(|first| first.as_os_str().as_encoded_bytes()).unwrap_or_default();
    if !first.starts_with(b"~") {
        return Ok(path.to_owned());
    }
    let shown = super::print::format_path(path);
    if first == b"~" {
        let home = home.ok_or_else(|| format!("{shown}: cannot expand ~ because {USER_FOLDER_VARIABLE} is not set"))?;
        return Ok(home.join(components.as_path()));
    }
    // An existing file may start with `~`, as editors' temporary files do.
    if path.symlink_metadata().is_ok() {
        return Ok(path.to_owned());
    }
    Err(format!(
        "{shown}: only ~ and ~/... are known here, not other users' folders; a name that begins with ~ is ./~..."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tilde_expands_only_to_the_current_users_home() {
        let expand = |text: &str| expand_tilde(Path::new(text), Some("/home/ann".into()));
        assert_eq!(expand("~"), Ok("/home/ann".into()));
        assert_eq!(expand("~/in"), Ok("/home/ann/in".into()));
        assert_eq!(expand("~//in/x"), Ok("/home/ann/in/x".into()));
        for plain in [".", "in", "./~", "a/~", "/~", "in~"] {
            assert_eq!(expand(plain), Ok(plain.into()));
        }
        assert!(expand("~bob/in").unwrap_err().starts_with("~bob/in"));
        assert!(super::expand_tilde(Path::new("~/in"), None).unwrap_err().contains(USER_FOLDER_VARIABLE));
    }
}
