//! The rows of the comparison: a link, what is sent over it, by whom, and the target.

use rockpool_e2e::lab::LinkModel;

const MB: u64 = 1_000_000;

/// What is sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Content {
    File { bytes: u64 },
    SmallFiles { count: u64 },
}

/// What happens around the transfer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Scenario {
    /// One sender and one receiver; every rival takes part.
    AgainstRivals,
    /// Likewise, with rsync as the only rival.
    AgainstRsync,
    /// Likewise, without rivals.
    Alone,
    /// The receiver is a tab in Chromium.
    Tab,
    /// The sender is a tab in Chromium.
    SendingTab,
    /// The sender also sends chat messages.
    Chat,
    /// A TCP flow with Cubic shares the link.
    CompetingCubic,
    /// So many devices have the file, each behind its own link.
    Seeders(u8),
}

/// The figure that a target is about.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Metric {
    OfBestRival,
    OfBestEncryptedRival,
    OfRsyncBbr,
    OfRsync,
    /// Of the same build's rate in the named row.
    OfRow(&'static str),
    /// Of the link's rate, or of the rate in the named row if that is lower.
    OfLinkOrRow(&'static str),
    OfAllLinks,
    TimeOfRsync,
    ChatDelayP99,
    CubicShare,
    PeakMemory,
}

impl Metric {
    pub(super) fn lower_is_better(self) -> bool {
        matches!(self, Metric::TimeOfRsync | Metric::ChatDelayP99 | Metric::PeakMemory)
    }

    pub(super) fn describe(self) -> String {
        match self {
            Metric::OfBestRival => "rate, of the best rival".into(),
            Metric::OfBestEncryptedRival => "rate, of the best encrypted rival".into(),
            Metric::OfRsyncBbr => "rate, of rsync over BBR".into(),
            Metric::OfRsync => "rate, of unencrypted rsync".into(),
            Metric::OfRow(row) => format!("rate, of `{row}`"),
            Metric::OfLinkOrRow(row) => format!("rate, of the link or of `{row}` if lower"),
            Metric::OfAllLinks => "rate, of the sum of the links".into(),
            Metric::TimeOfRsync => "time, of `rsync --fsync`".into(),
            Metric::ChatDelayP99 => "chat delay p99, ms".into(),
            Metric::CubicShare => "share left to Cubic, %".into(),
            Metric::PeakMemory => "peak memory of a side, MiB".into(),
        }
    }
}

/// The value that a release must reach, and the one that it aims for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub metric: Metric,
    pub must: f64,
    pub goal: f64,
}

/// Applies to all rows together, except to a browser.
pub(super) const MEMORY_TARGET: Target = Target { metric: Metric::PeakMemory, must: 128.0, goal: 128.0 };

#[derive(Clone, Debug)]
pub(super) struct Row {
    pub name: &'static str,
    pub link: Option<LinkModel>,
    pub content: Content,
    pub scenario: Scenario,
    /// A transfer is stopped after this time.
    pub seconds_max: u64,
    pub targets: Vec<Target>,
}

impl Row {
    fn new(name: &'static str, link: impl Into<Option<LinkModel>>, bytes: u64, scenario: Scenario) -> Row {
        Row { name, link: link.into(), content: Content::File { bytes }, scenario, seconds_max: 40, targets: vec![] }
    }

    fn target(mut self, metric: Metric, must: f64, goal: f64) -> Row {
        self.targets.push(Target { metric, must, goal });
        self
    }

    pub(super) fn senders(&self) -> u8 {
        if let Scenario::Seeders(count) = self.scenario { count } else { 1 }
    }

    /// Returns the row whose result this one's targets need.
    pub(super) fn baseline_row(&self) -> Option<&'static str> {
        self.targets.iter().find_map(|target| match target.metric {
            Metric::OfRow(name) | Metric::OfLinkOrRow(name) => Some(name),
            _ => None,
        })
    }

    pub(super) fn describe(&self) -> String {
        let link = self.link.map_or("no link model".into(), |link| link.to_string());
        let content = match self.content {
            Content::File { bytes } => format!("{:.0} MB", bytes as f64 / MB as f64),
            Content::SmallFiles { count } => format!("{count} files of 4 KiB"),
        };
        match self.scenario {
            Scenario::Tab => format!("{link}; {content} into a tab"),
            Scenario::SendingTab => format!("{link}; {content} from a tab"),
            Scenario::Seeders(count) => format!("{link}; {content} from {count} seeders"),
            _ => format!("{link}; {content}"),
        }
    }
}

pub(super) fn all_rows() -> Vec<Row> {
    use {Metric::*, Scenario::*};
    let link = |round_trip_ms| LinkModel::clean(100.0, round_trip_ms);
    let clean = |name, link| Row::new(name, link, 80 * MB, AgainstRivals).target(OfBestRival, 0.9, 1.0);
    let lossy = |name, link| Row::new(name, link, 80 * MB, AgainstRivals).target(OfRsyncBbr, 0.9, 1.1);
    let tab = |name, link| Row::new(name, link, 80 * MB, Tab).target(OfLinkOrRow("tab-direct"), 0.6, 0.8);
    let gigabit = |name, round_trip_ms, loss| {
        Row::new(name, LinkModel::clean(1000.0, round_trip_ms).with_loss(loss), 1000 * MB, Alone)
    };
    let files = |name, count, seconds_max, scenario| {
        let row =
            Row { content: Content::SmallFiles { count }, seconds_max, ..Row::new(name, link(100.0), 0, scenario) };
        row.target(TimeOfRsync, 1.5, 1.0)
    };
    let deep_queue = LinkModel { queue_ms: 600.0, ..LinkModel::clean(20.0, 60.0) };
    vec![
        clean("clean-2", link(2.0)),
        clean("clean-30", link(30.0)),
        clean("clean-100", link(100.0)),
        lossy("loss-30-0.1", link(30.0).with_loss(0.1)),
        lossy("loss-30-1", link(30.0).with_loss(1.0)),
        lossy("loss-100-1", link(100.0).with_loss(1.0)),
        clean("jitter", LinkModel { jitter_ms: 4.0, ..link(30.0) }),
        clean("reorder", LinkModel { reorder_percent: 0.5, reorder_ms: 3.0, ..link(30.0) }),
        Row::new("tab-direct", None, 80 * MB, Tab),
        tab("tab-30-0.1", link(30.0).with_loss(0.1)),
        tab("tab-30-1", link(30.0).with_loss(1.0)),
        tab("tab-100-1", link(100.0).with_loss(1.0)),
        Row::new("from-tab-30", link(30.0), 160 * MB, SendingTab),
        Row { seconds_max: 120, ..Row::new("from-tab-50-0.5", link(50.0).with_loss(0.5), 160 * MB, SendingTab) },
        gigabit("gigabit-0", 0.0, 0.0),
        gigabit("gigabit-100-0", 100.0, 0.0).target(OfRow("gigabit-0"), 0.5, 0.8),
        gigabit("gigabit-100-1", 100.0, 1.0).target(OfRow("gigabit-0"), 0.5, 0.8),
        Row { seconds_max: 120, ..Row::new("direct", None, 1 << 30, AgainstRivals) }.target(OfRsync, 0.4, 0.7).target(
            OfBestEncryptedRival,
            1.0,
            1.0,
        ),
        Row::new("chat", deep_queue, 50 * MB, Chat).target(ChatDelayP99, 200.0, 120.0),
        Row::new("cubic", link(30.0), 160 * MB, CompetingCubic).target(CubicShare, 25.0, 40.0),
        files("files-2000", 2000, 40, AgainstRivals),
        files("files-80000", 80_000, 600, AgainstRsync),
        Row::new("seeders", LinkModel::clean(20.0, 30.0), 160 * MB, Seeders(4)).target(OfAllLinks, 0.85, 0.95),
    ]
}
