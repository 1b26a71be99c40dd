//! Man pages. clap_mangen renders name, synopsis, options and subcommands; prose is rendered here so that examples keep their
//! layout.

use std::io;
use std::path::Path;

use clap::Command;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use crate::text::{Block, split_into_blocks, with_full_stop};
use crate::{Manual, after_help, all_commands, description, visible_subcommands};

impl Manual {
    /// Writes `PROGRAM.1` and a `PROGRAM-COMMAND.1` for each visible command into `folder`, which is created if needed.
    pub fn write_man_pages(&self, folder: &Path) -> io::Result<()> {
        std::fs::create_dir_all(folder)?;
        self.man_pages().iter().try_for_each(|(name, page)| std::fs::write(folder.join(name), page))
    }

    /// The file name and roff source of each page.
    pub fn man_pages(&self) -> Vec<(String, String)> {
        let program = self.built_command();
        let pages = all_commands(&program).into_iter();
        pages.map(|command| (format!("{}.1", page_name(command)), self.man_page(command))).collect()
    }

    fn man_page(&self, command: &Command) -> String {
        let man = Man::new(command.clone());
        let (name, program) = (page_name(command), self.command.get_name());
        // The date is left empty, so that builds are reproducible.
        let version = env!("CARGO_PKG_VERSION");
        let mut page = format!(".TH {} 1 \"\" \"Rockpool {version}\" \"Rockpool Manual\"\n", name.to_uppercase());
        // No hyphenation or justification: they would split flags, and warn about long URLs.
        page += ".nh\n.ad l\n";
        page += &render_section(|out| man.render_name_section(out));
        page += &render_section(|out| man.render_synopsis_section(out));
        page += &render_prose("DESCRIPTION", &description(command)).to_roff();
        page += &render_section(|out| man.render_options_section(out));
        if visible_subcommands(command).next().is_some() {
            page += &render_section(|out| man.render_subcommands_section(out));
        }
        let notes = after_help(command);
        page += &render_prose(if notes.starts_with("Example") { "EXAMPLES" } else { "NOTES" }, &notes).to_roff();
        if name == program {
            page += &render_definition_list("ENVIRONMENT", self.environment).to_roff();
            page += &render_definition_list("FILES", self.files).to_roff();
            page += &render_definition_list("EXIT STATUS", self.exit_statuses).to_roff();
        } else {
            page += &Roff::new().control("SH", ["SEE ALSO"]).text([bold(program), roman("(1)")]).to_roff();
        }
        // groff would print typographic variants, which a shell does not accept.
        page.replace('\'', "\\(aq").replace('`', "\\(ga").replace('~', "\\(ti")
    }
}

fn page_name(command: &Command) -> &str {
    command.get_display_name().unwrap_or(command.get_name())
}

/// One of clap_mangen's sections, without the preamble that it repeats for each.
fn render_section(render: impl FnOnce(&mut dyn io::Write) -> io::Result<()>) -> String {
    let mut bytes = Vec::new();
    render(&mut bytes).expect("writing to a vector does not fail");
    let text = String::from_utf8_lossy(&bytes);
    // The preamble only defines the string Aq, as the apostrophe.
    text[text.find(".SH").unwrap_or(text.len())..].replace("\\*(Aq", "\\(aq")
}

fn render_prose(heading: &str, text: &str) -> Roff {
    let mut roff = Roff::new();
    for (index, block) in split_into_blocks(text).into_iter().enumerate() {
        match index {
            0 => roff.control("SH", [heading]),
            _ => roff.control("PP", []),
        };
        match block {
            // The section heading already says "Example".
            Block::Paragraph(text) if text == "Example:" || text == "Examples:" => {}
            Block::Paragraph(text) => {
                roff.text([roman(with_full_stop(&text))]);
            }
            Block::Example(lines) => {
                roff.control("RS", ["2"]).control("nf", []);
                for line in lines {
                    roff.text([roman(line)]);
                }
                roff.control("fi", []).control("RE", []);
            }
        }
    }
    roff
}

fn render_definition_list(heading: &str, entries: &[(impl ToString, &str)]) -> Roff {
    let mut roff = Roff::new();
    if !entries.is_empty() {
        roff.control("SH", [heading]);
    }
    for (term, meaning) in entries {
        roff.control("TP", []).text([bold(term.to_string())]).text([roman(*meaning)]);
    }
    roff
}
