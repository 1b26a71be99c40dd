//! The options of `rockpool-bench transfer` that concern emulated links.

use super::rows::{Content, Row, all_rows};
use anyhow::{Result, ensure};
use clap::{ArgGroup, Args, value_parser};
use std::path::PathBuf;

/// Text at the end of `--help`.
pub(crate) const HELP_EXAMPLES: &str = "\
Examples:
  rockpool-bench transfer
      over loopback, beside a plain WebRTC channel
  rockpool-bench transfer --against rsync,croc,syncthing --rounds 1
      every row over emulated links: about half an hour
  rockpool-bench transfer --against rsync,rockpool:/opt/old/bin --only loss,chat --mib 20 --rounds 1
      a quick look, with an earlier release

Rows, by round trip in ms and loss in percent. `clean` stands for all that begin with `clean-`:
  clean-2 clean-30 clean-100 loss-30-0.1 loss-30-1 loss-100-1 jitter reorder
  tab-direct tab-30-0.1 tab-30-1 tab-100-1 from-tab-30 from-tab-50-0.5
  gigabit-0 gigabit-100-0 gigabit-100-1 direct
  chat cubic files-2000 files-80000 seeders message-size link-check

Everything runs in network namespaces without a route out. A rival that is not installed is
reported as not run. A missed target is no error: the exit status is 1 only if a measurement failed
or a copy differs.";

pub(super) const LINK_CHECK: &str = "link-check";
pub(super) const MESSAGE_SIZE: &str = "message-size";

/// A program to compare Rockpool with.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Rival {
    Rsync,
    Croc,
    Sendme,
    Syncthing,
    /// Another build of Rockpool, in this folder.
    Release(PathBuf),
}

fn parse_rival(text: &str) -> Result<Rival, String> {
    match (text, text.strip_prefix("rockpool:")) {
        (_, Some(folder)) => {
            let has_programs =
                |folder: &PathBuf| ["rockpool", "rockpool-node"].iter().all(|it| folder.join(it).is_file());
            let found = std::fs::canonicalize(folder).ok().filter(has_programs);
            found.map(Rival::Release).ok_or_else(|| format!("{folder} is not a folder with rockpool and rockpool-node"))
        }
        ("rsync", _) => Ok(Rival::Rsync),
        ("croc", _) => Ok(Rival::Croc),
        ("sendme", _) => Ok(Rival::Sendme),
        ("syncthing", _) => Ok(Rival::Syncthing),
        _ => Err("the rivals are rsync, croc, syncthing and rockpool:FOLDER".into()),
    }
}

fn selects(choice: &str, name: &str) -> bool {
    name.strip_prefix(choice).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

fn parse_choice(text: &str) -> Result<String, String> {
    let names: Vec<_> = all_rows().iter().map(|row| row.name).chain([MESSAGE_SIZE, LINK_CHECK]).collect();
    if names.iter().any(|name| selects(text, name)) {
        return Ok(text.to_owned());
    }
    Err(format!("the rows are {}", names.join(", ")))
}

/// Options of the comparison over emulated links.
#[derive(Args, Debug)]
#[command(next_help_heading = "Over emulated links", group = ArgGroup::new("links").multiple(true))]
pub(crate) struct Settings {
    /// Compare with these in turn: rsync, croc, syncthing, or rockpool:FOLDER for the programs of another release
    #[arg(long, value_delimiter = ',', value_name = "RIVALS", value_parser = parse_rival, group = "links")]
    pub(super) against: Vec<Rival>,
    /// Only these rows, and those that their targets refer to [default: all]
    #[arg(long, value_delimiter = ',', value_name = "ROWS", value_parser = parse_choice, group = "links")]
    only: Vec<String>,
    /// Send at most this many small files [default: each row's own number]
    #[arg(long, value_parser = value_parser!(u64).range(1..), requires = "links")]
    files: Option<u64>,
    /// Stop a transfer after this time and report the rate so far [default: 40 in most rows]
    #[arg(long, value_parser = value_parser!(u64).range(1..=3600), requires = "links")]
    seconds: Option<u64>,
    /// Decides which packets the links lose in the first round; each further round adds one
    #[arg(long, default_value_t = 1, requires = "links")]
    pub(super) seed: u32,
    /// Give the link emulator real-time priority, so that busy cores do not delay it (root only)
    #[arg(long, requires = "links")]
    pub(super) realtime: bool,
    /// Where transfer.json, transfer.md and the plots are written, after each row
    #[arg(long, default_value = "target/bench", value_name = "DIR", requires = "links")]
    pub(super) out: PathBuf,
}

impl Settings {
    /// Returns whether the command line asks for emulated links instead of loopback.
    pub(crate) fn is_requested(&self) -> bool {
        !self.against.is_empty() || !self.only.is_empty()
    }

    pub(super) fn includes(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|choice| selects(choice, name))
    }

    /// Returns the chosen rows, with files of `mib` at most.
    pub(super) fn selected_rows(&self, mib: Option<u64>) -> Vec<Row> {
        let mut rows = all_rows();
        let baselines: Vec<_> =
            rows.iter().filter(|row| self.includes(row.name)).filter_map(Row::baseline_row).collect();
        rows.retain(|row| self.includes(row.name) || baselines.contains(&row.name));
        for row in &mut rows {
            row.seconds_max = self.seconds.unwrap_or(row.seconds_max);
            match &mut row.content {
                Content::File { bytes } => *bytes = mib.map_or(*bytes, |mib| (mib << 20).min(*bytes)),
                Content::SmallFiles { count } => *count = self.files.map_or(*count, |files| files.min(*count)),
            }
        }
        rows
    }

    pub(super) fn check_privileges(&self) -> Result<()> {
        ensure!(!self.realtime || rustix::process::geteuid().is_root(), "--realtime needs root: use sudo, or omit it");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        settings: Settings,
    }

    fn rows(words: &str, mib: Option<u64>) -> Vec<Row> {
        Line::parse_from(words.split(' ')).settings.selected_rows(mib)
    }

    #[test]
    fn rows_are_chosen_by_whole_words_and_bring_their_baseline() {
        let names = |words| rows(words, None).iter().map(|row| row.name).collect::<Vec<_>>();
        assert_eq!(names("x --only loss-30,clean-2"), ["clean-2", "loss-30-0.1", "loss-30-1"]);
        assert_eq!(names("x --only gigabit-100-1,tab-30-1"), ["tab-direct", "tab-30-1", "gigabit-0", "gigabit-100-1"]);
        assert!(parse_choice("clean-1").unwrap_err().contains("clean-100"));
    }

    #[test]
    fn sizes_are_only_shortened() {
        let contents: Vec<_> =
            rows("x --only direct,chat,files --files 5000", Some(100)).iter().map(|it| it.content).collect();
        let (file, files) = (|bytes| Content::File { bytes }, |count| Content::SmallFiles { count });
        assert_eq!(contents, [file(100 << 20), file(50_000_000), files(2000), files(5000)]);
    }

    #[test]
    fn help_lists_every_row() {
        for row in all_rows() {
            assert!(HELP_EXAMPLES.split_whitespace().any(|word| word == row.name), "{}", row.name);
        }
    }
}
