//! A history: the steps that a seed draws, their text form, and shrinking.
//!
//! Every step is valid anywhere. It creates and opens the device that it needs, so any step can be left out.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, bail};
use rockpool_base::Rng;

use crate::world::{NAMES, Person};

/// The most devices that a person uses at a time.
pub(crate) const SLOTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    Talk(Talk),
    Files(Files),
    Life(Life),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Talk {
    Say,
    Whisper,
    Reply,
    Edit,
    React,
    Retract,
    Read,
    Trifle,
    Block,
    Moderate,
    Vote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    Send,
    SendWhisper,
    Follow,
    Overwrite,
    Resend,
    Withdraw,
    Get,
    Replace,
    DropDownload,
    Accept,
    Mirror,
    Caption,
    Rot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Life {
    Visit,
    Gather,
    Close,
    Crash,
    DaysPass,
    Outage,
    ReplaceDevice,
    BackUp,
    Restore,
    LoseStore,
    WrongClock,
    FillDisk,
    Leave,
    Remove,
    Rejoin,
    DeleteAccount,
    Suspend,
    Mailbox,
    MailboxFiles,
    MailboxQuota,
    AskForFiles,
    LongHistory,
    Relay,
    Retention,
}

/// Each act with its weight.
const ACTS: &[(Act, usize)] = &[
    (Act::Talk(Talk::Say), 10),
    (Act::Talk(Talk::Whisper), 4),
    (Act::Talk(Talk::Reply), 3),
    (Act::Talk(Talk::Edit), 3),
    (Act::Talk(Talk::React), 3),
    (Act::Talk(Talk::Retract), 2),
    (Act::Talk(Talk::Read), 1),
    (Act::Talk(Talk::Trifle), 2),
    (Act::Talk(Talk::Block), 1),
    (Act::Talk(Talk::Moderate), 1),
    (Act::Talk(Talk::Vote), 1),
    (Act::Files(Files::Send), 10),
    (Act::Files(Files::SendWhisper), 3),
    (Act::Files(Files::Follow), 4),
    (Act::Files(Files::Overwrite), 5),
    (Act::Files(Files::Resend), 6),
    (Act::Files(Files::Withdraw), 1),
    (Act::Files(Files::Get), 5),
    (Act::Files(Files::Replace), 5),
    (Act::Files(Files::DropDownload), 1),
    (Act::Files(Files::Accept), 5),
    (Act::Files(Files::Mirror), 4),
    (Act::Files(Files::Caption), 2),
    (Act::Files(Files::Rot), 2),
    (Act::Life(Life::Visit), 6),
    (Act::Life(Life::Gather), 2),
    (Act::Life(Life::Close), 3),
    (Act::Life(Life::Crash), 1),
    (Act::Life(Life::DaysPass), 8),
    (Act::Life(Life::Outage), 3),
    (Act::Life(Life::ReplaceDevice), 2),
    (Act::Life(Life::BackUp), 3),
    (Act::Life(Life::Restore), 3),
    (Act::Life(Life::LoseStore), 3),
    (Act::Life(Life::WrongClock), 2),
    (Act::Life(Life::FillDisk), 1),
    (Act::Life(Life::Leave), 1),
    (Act::Life(Life::Remove), 1),
    (Act::Life(Life::Rejoin), 2),
    (Act::Life(Life::DeleteAccount), 1),
    (Act::Life(Life::Suspend), 1),
    (Act::Life(Life::Mailbox), 2),
    (Act::Life(Life::MailboxFiles), 3),
    (Act::Life(Life::MailboxQuota), 1),
    (Act::Life(Life::AskForFiles), 1),
    (Act::Life(Life::LongHistory), 1),
    (Act::Life(Life::Relay), 1),
    (Act::Life(Life::Retention), 1),
];

/// The acts that every history may draw. Of the others each has only some, so that those meet often.
const BASIC_ACTS: [Act; 3] = [Act::Talk(Talk::Say), Act::Life(Life::Visit), Act::Life(Life::DaysPass)];

/// Features that share state. Most histories draw the acts of one group more often, in any order.
const THEMES: [&str; 9] = [
    "Whisper SendWhisper Reply Read Block ReplaceDevice LoseStore Mailbox",
    "ReplaceDevice Outage DaysPass Say BackUp",
    "DeleteAccount Suspend Outage DaysPass Say",
    "Leave Rejoin WrongClock Say",
    "MailboxFiles AskForFiles Send SendWhisper Get Accept Close ReplaceDevice",
    "Resend Accept Replace",
    "Resend Mirror Block Rot",
    "Send Resend Accept Mirror BackUp Restore LoseStore",
    "Mailbox Say Close BackUp Restore LoseStore Outage",
];
const THEME_WEIGHT: usize = 10;

impl Act {
    fn name(self) -> String {
        match self {
            Act::Talk(act) => format!("{act:?}"),
            Act::Files(act) => format!("{act:?}"),
            Act::Life(act) => format!("{act:?}"),
        }
    }
}

/// Written as `bob1 Say 7`, with a `!` after it if it is hurried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) person: Person,
    pub(crate) slot: usize,
    pub(crate) act: Act,
    /// Chooses the act's target and variant.
    pub(crate) choice: usize,
    /// Whether the next step comes while this one's effects are under way.
    pub(crate) is_hurried: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct History {
    /// Decides the keys and the network's delays.
    pub(crate) seed: u64,
    pub(crate) steps: Vec<Step>,
}

impl History {
    pub(crate) fn draw(seed: u64, steps: usize) -> History {
        let rng = &mut Rng::new(seed, "history");
        let people = if rng.permille(800) { rng.between(2, 4) } else { rng.between(5, NAMES.len() as u64) };
        let share = rng.between(150, 700);
        let chosen = ACTS.iter().filter(|(act, _)| BASIC_ACTS.contains(act) || rng.permille(share));
        let mut acts = Vec::from_iter(chosen.flat_map(|&(act, weight)| std::iter::repeat_n(act, weight)));
        let theme = THEMES.get(rng.below(THEMES.len() as u64 + 3) as usize).unwrap_or(&"");
        let favoured = ACTS.iter().filter(|(act, _)| theme.split(' ').any(|name| name == act.name()));
        acts.extend(favoured.flat_map(|(act, _)| [*act; THEME_WEIGHT]));
        let (mut person, mut slot) = (0, 0);
        let step = |_| {
            if rng.permille(600) {
                person = rng.below(people) as usize;
                slot = if rng.permille(750) { 0 } else { rng.below(SLOTS as u64) as usize };
            }
            let act = acts[rng.below(acts.len() as u64) as usize];
            Step { person, slot, act, choice: rng.below(120) as usize, is_hurried: rng.permille(150) }
        };
        History { seed, steps: (0..steps).map(step).collect() }
    }

    /// Leaves out steps for as long as the history still fails, by delta debugging.
    pub(crate) fn shrink(mut self, fails: impl Fn(&History) -> bool) -> History {
        let mut size = self.steps.len().div_ceil(4).max(1);
        loop {
            let before = self.steps.len();
            for first in (0..before).step_by(size).rev() {
                let mut shorter = self.clone();
                shorter.steps.drain(first..(first + size).min(self.steps.len()));
                if fails(&shorter) {
                    self = shorter;
                }
            }
            if size == 1 && self.steps.len() == before {
                return self;
            }
            size = size.div_ceil(2);
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_hurried { "!" } else { "" };
        write!(f, "{}{} {} {}{mark}", NAMES[self.person], self.slot, self.act.name(), self.choice)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.seed)?;
        self.steps.iter().try_for_each(|step| write!(f, "; {step}"))
    }
}

impl FromStr for Step {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Step> {
        let [device, act, choice] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            bail!("{text:?} is not like \"bob1 Say 7\"")
        };
        let mut devices = (0..NAMES.len()).flat_map(|person| (0..SLOTS).map(move |slot| (person, slot)));
        let (person, slot) = devices
            .find(|(person, slot)| device == format!("{}{slot}", NAMES[*person]))
            .with_context(|| format!("there is no device {device}"))?;
        let act = ACTS.iter().find(|(it, _)| it.name() == act).with_context(|| format!("there is no act {act}"))?.0;
        Ok(Step { person, slot, act, choice: choice.trim_end_matches('!').parse()?, is_hurried: choice.ends_with('!') })
    }
}

impl FromStr for History {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<History> {
        let mut parts = text.split(';');
        let seed = parts.next().unwrap_or_default().trim().parse().context("a history begins with its seed")?;
        Ok(History { seed, steps: parts.map(str::parse).collect::<Result<_, _>>()? })
    }
}
