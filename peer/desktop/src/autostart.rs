//! Starting at login, by an XDG autostart entry. The entry is the only record of the setting, since the desktop's own
//! settings can change it too.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::home::{Home, path_from_env, replace_file};

pub(crate) struct Autostart {
    /// `None` if the user has no configuration folder.
    entry: Option<PathBuf>,
    program: PathBuf,
    home: PathBuf,
}

impl Autostart {
    pub(crate) fn new(program: &Path, home: &Home) -> Autostart {
        let config = path_from_env("XDG_CONFIG_HOME").filter(|path| path.is_absolute());
        let config = config.or_else(|| path_from_env("HOME").map(|user| user.join(".config")));
        let suffix = if home.is_default() { String::new() } else { format!("-{:.8}", home.hash()) };
        Autostart {
            entry: config.map(|config| config.join(format!("autostart/rockpool-desktop{suffix}.desktop"))),
            program: program.to_owned(),
            home: home.root().to_owned(),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        let disables = |line: &str| {
            let line = line.replace(char::is_whitespace, "");
            line == "Hidden=true" || line == "X-GNOME-Autostart-enabled=false"
        };
        let text = self.entry.as_ref().and_then(|entry| fs::read_to_string(entry).ok());
        text.is_some_and(|text| !text.lines().any(disables))
    }

    pub(crate) fn set_enabled(&self, enabled: bool) -> Result<()> {
        let entry = self.entry.as_ref().ok_or_else(|| Error::invalid("neither $XDG_CONFIG_HOME nor $HOME is set"))?;
        if !enabled {
            return match fs::remove_file(entry) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::disk("remove", entry, &error)),
                _ => Ok(()),
            };
        }
        let folder = entry.parent().expect("the entry is in the folder autostart");
        fs::create_dir_all(folder).map_err(|error| Error::disk("create", folder, &error))?;
        replace_file(entry, self.entry_text()?.as_bytes())
    }

    /// With `TryExec`, the desktop ignores the entry once the program is uninstalled.
    fn entry_text(&self) -> Result<String> {
        let (program, home) = (path_text(&self.program)?, path_text(&self.home)?);
        Ok(format!(
            "[Desktop Entry]\nType=Application\nName=Rockpool\nComment=Keep your pool online\nIcon=rockpool-desktop\n\
             TryExec={}\nExec={} --hidden --home {}\n",
            program.replace('\\', r"\\"),
            quote_argument(program),
            quote_argument(home),
        ))
    }
}

fn path_text(path: &Path) -> Result<&str> {
    path.to_str().filter(|text| !text.contains(char::is_control)).ok_or_else(|| {
        Error::invalid(format!("an autostart entry cannot hold the path {path:?}. Use a folder with a plain name"))
    })
}

/// Quotes an argument of `Exec`. A backslash is escaped twice: for the command line, and for the file's syntax.
fn quote_argument(text: &str) -> String {
    let escaped = text.replace('\\', r"\\\\").replace('"', r#"\\""#).replace('`', r"\\`").replace('$', r"\\$");
    format!("\"{}\"", escaped.replace('%', "%%"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn autostart(folder: &Path, home: &str) -> Autostart {
        Autostart { entry: Some(folder.join("autostart/a.desktop")), program: "/opt/my app".into(), home: home.into() }
    }

    #[test]
    fn follows_the_entry_also_when_the_desktop_disables_it() {
        let folder = tempfile::tempdir().unwrap();
        let autostart = autostart(folder.path(), "/home/ann/.rockpool");
        for line in ["Hidden=true", "X-GNOME-Autostart-enabled = false\r"] {
            assert!(!autostart.is_enabled());
            autostart.set_enabled(true).unwrap();
            assert!(autostart.is_enabled());
            fs::write(autostart.entry.as_ref().unwrap(), autostart.entry_text().unwrap() + line).unwrap();
        }
        autostart.set_enabled(false).unwrap();
        autostart.set_enabled(false).unwrap();
        assert_eq!(fs::read_dir(folder.path().join("autostart")).unwrap().count(), 0);
    }

    #[test]
    fn quotes_reserved_characters_and_refuses_line_breaks() {
        let text = autostart(Path::new("/"), r#"/a "b" $c `d` 100% \e"#).entry_text().unwrap();
        let expected = r#"Exec="/opt/my app" --hidden --home "/a \\"b\\" \\$c \\`d\\` 100%% \\\\e""#;
        assert_eq!(text.lines().last(), Some(expected));
        assert!(autostart(Path::new("/"), "/a\nExec=b").entry_text().is_err());
    }
}
