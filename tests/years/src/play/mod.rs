//! Plays a history in a world, and checks the rules after each step.

mod attachments;
mod files;
mod life;
mod talk;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rockpool_device::api::queries::{Answer, Query, TimelineItem, TimelineStart};
use rockpool_device::api::{DownloadState, ErrorCode, Reply};
use serde_json::{Value, json};

use crate::disk::{self, Tree};
use crate::history::{Act, History, Step};
use crate::model::{Model, Post, Sight, post_of};
use crate::world::{DAY_MS, Device, Fault, NAMES, Person, World, folder_of};

/// Time for linked devices to exchange what is new.
const MOMENT: Duration = Duration::from_millis(700);
/// Longer than the periodic checks of files, and than a search of the LAN.
const WHILE: Duration = Duration::from_secs(12);

/// How much earlier a wrong clock may let a message expire.
const SKEW_MS_MAX: i64 = DAY_MS.cast_signed();

/// What a run has done.
#[derive(Default)]
pub(crate) struct Trace {
    pub(crate) prints: bool,
    pub(crate) hash: blake3::Hasher,
    /// How often each kind of request has succeeded.
    pub(crate) requests: BTreeMap<String, u64>,
    pub(crate) steps: usize,
}

struct Play<'a> {
    world: &'a mut dyn World,
    root: &'a Path,
    trace: &'a mut Trace,
    model: Model,
    /// What the open devices showed last.
    sights: BTreeMap<Device, Sight>,
    is_outage: bool,
}

pub(crate) fn play(world: &mut dyn World, root: &Path, history: &History, trace: &mut Trace) -> Result<()> {
    let mut play = Play { world, root, trace, model: Model::default(), sights: BTreeMap::new(), is_outage: false };
    play.device_in(0, 0)?.context("the pool cannot be founded")?;
    history.steps.iter().try_for_each(|step| play.step(*step))?;
    play.reunite()
}

impl Play<'_> {
    fn step(&mut self, step: Step) -> Result<()> {
        self.trace.steps += 1;
        self.note(&step.to_string());
        let Some(device) = self.device_in(step.person, step.slot)? else { return Ok(()) };
        match step.act {
            Act::Life(act) => self.live(device, act, step)?,
            _ if !self.open(device, step.is_hurried)? => {}
            Act::Talk(act) => self.talk(device, act, step.choice)?,
            Act::Files(act) => self.use_files(device, act, step.choice)?,
        }
        if step.is_hurried {
            return self.world.wait(Duration::from_millis(step.choice as u64));
        }
        self.world.wait(MOMENT)?;
        self.eventually(3, Play::check)
    }

    fn note(&mut self, line: &str) {
        let line = line.replace(&*self.root.to_string_lossy(), "");
        self.trace.hash.update(line.as_bytes()).update(&self.world.now_ms().to_be_bytes());
        if self.trace.prints {
            println!("{:>9.2} {line}", (self.world.now_ms() % 86_400_000) as f64 / 1e3);
        }
    }

    fn folder(&self, device: Device) -> PathBuf {
        folder_of(self.root, device)
    }

    /// Makes a request that changes something. Returns the reply if it succeeded.
    fn ask(&mut self, device: Device, request: Value) -> Result<Option<Reply>> {
        let answer = self.world.request(device, &request)?;
        let shown =
            answer.as_ref().map_or("no answer", |it| it.as_ref().map_or_else(|error| &error.message[..], |_| "ok"));
        self.note(&format!("  d{device} {request}: {shown}"));
        match answer {
            Some(Ok(reply)) => {
                *self.trace.requests.entry(request["kind"].as_str().unwrap_or_default().into()).or_default() += 1;
                Ok(Some(reply))
            }
            Some(Err(error)) if error.code == ErrorCode::Internal => {
                bail!("rule 4: d{device} answers {request} with: {error}")
            }
            _ => Ok(None),
        }
    }

    fn query(&mut self, device: Device, request: Value) -> Result<Option<Reply>> {
        Ok(self.world.request(device, &request)?.and_then(Result::ok))
    }

    /// Opens the pool if need be, and looks at it. Returns whether it is open.
    fn open(&mut self, device: Device, is_hurried: bool) -> Result<bool> {
        if !self.world.is_open(device) {
            self.look(device)?;
            self.note(&format!("  d{device} opens"));
            self.model.devices[device].is_full = false;
            self.world.open(device)?;
            if let Some(Reply::Status(status)) = self.query(device, json!({ "kind": "status" }))? {
                self.model.devices[device].id = status.me.device_id;
            }
            self.look(device)?;
            self.world.wait(if is_hurried { Duration::ZERO } else { MOMENT })?;
        }
        self.look(device)
    }

    fn close(&mut self, device: Device, crashes: bool) -> Result<()> {
        if self.look(device)? {
            self.note(&format!("  d{device} {}", if crashes { "crashes" } else { "closes" }));
            let before_ms = self.world.now_ms();
            self.world.close(device, crashes)?;
            self.model.devices[device].has_unseen_posts |= self.world.now_ms() > before_ms;
            self.sights.remove(&device);
        }
        Ok(())
    }

    /// Records what a device shows. Returns whether it is open.
    fn look(&mut self, device: Device) -> Result<bool> {
        let holder = &mut self.model.devices[device];
        holder.latest_ms = holder
            .latest_ms
            .max(self.world.now_ms().saturating_add_signed(holder.clock_ahead_ms.clamp(0, SKEW_MS_MAX)));
        if self.world.is_open(device)
            && let Some(Reply::History(messages)) = self.query(device, json!({ "kind": "history", "limit": 1000 }))?
            && let Some(Reply::Offers(offers)) = self.query(device, json!({ "kind": "offers" }))?
            && let Some(Reply::Moderation(moderation)) =
                self.query(device, json!({ "kind": "moderation", "what": "show" }))?
            && let Some(Reply::Mirror(mirror)) = self.query(device, json!({ "kind": "mirror" }))?
        {
            let sight = Sight { messages, offers, blocked: moderation.blocked, mirror, files: self.files_of(device) };
            let summary = |it: &Sight| {
                let messages =
                    it.messages.iter().map(|it| format!("{}={} by {}", it.marks.short_id, it.text, it.from.author));
                Vec::from_iter(
                    messages
                        .chain(it.offers.iter().map(|it| format!("{}={} {:.4}", it.marks.short_id, it.name, it.id))),
                )
            };
            if self.sights.get(&device).map(summary) != Some(summary(&sight)) {
                self.note(&format!("  d{device} shows {}", summary(&sight).join(", ")));
            }
            // A file may pass through the mirror between two looks.
            for (path, content) in sight.files.iter().filter(|(path, _)| path.starts_with("home/trash")) {
                let about = self.folder(device).join(PathBuf::from_iter(path.iter().take(3))).join("about.json");
                let was_mirrored = std::fs::read_to_string(about).is_ok_and(|it| it.contains("/home/mirror/"));
                self.model.devices[device].mirrored.extend(was_mirrored.then_some(content));
            }
            self.model.record(self.world.now_ms(), device, &sight)?;
            self.sights.insert(device, sight);
            return Ok(true);
        }
        self.model.devices[device].has_unseen_posts |= self.sights.remove(&device).is_some();
        Ok(false)
    }

    fn files_of(&self, device: Device) -> Tree {
        ["out", "got", "inbox", "home/mirror", "home/trash"]
            .into_iter()
            .flat_map(|it| disk::read(&self.folder(device), it))
            .collect()
    }

    fn check(&mut self) -> Result<()> {
        (0..self.model.devices.len()).try_for_each(|device| self.look(device).map(drop))?;
        self.sights.iter().try_for_each(|(device, sight)| self.model.check(*device, sight))?;
        for device in Vec::from_iter(self.sights.keys().copied()) {
            if let Some(number) = self.model.unmarked_forgery(&self.sights[&device])
                && self.is_informed(device)?
            {
                bail!("rule 4: d{device} does not mark message {number}, which a revoked device wrote");
            }
        }
        self.sights.iter().for_each(|(device, sight)| self.model.devices[*device].files.clone_from(&sight.files));
        Ok(())
    }

    /// Repeats a check, since it may come in the middle of an exchange. A leak fails at once.
    fn eventually(&mut self, attempts: u32, check: impl Fn(&mut Self) -> Result<()>) -> Result<()> {
        for attempt in 1..attempts {
            match check(self) {
                Err(error) if !error.to_string().starts_with("rule 2") => self.world.wait(MOMENT * attempt)?,
                verdict => return verdict,
            }
        }
        check(self)
    }

    /// Returns whether a device hears from the cluster who is shut out.
    fn is_informed(&mut self, device: Device) -> Result<bool> {
        let status = self.query(device, json!({ "kind": "status" }))?;
        Ok(!self.is_outage
            && !self.model.is_out(device)
            && matches!(status, Some(Reply::Status(it)) if it.cluster_connected))
    }

    /// Adds what a device is about to write to the model, and returns its number.
    fn add_post(&mut self, device: Device, to: Option<Person>) -> Result<usize> {
        let is_informed = self.is_informed(device)?;
        let holder = &self.model.devices[device];
        self.model.posts.push(Post {
            device,
            to,
            at_ms: match is_informed || holder.clock_ahead_ms >= -SKEW_MS_MAX {
                true => self.world.now_ms().saturating_add_signed(holder.clock_ahead_ms.clamp(-SKEW_MS_MAX, 0)),
                false => 0,
            },
            hidden_from: (0..self.model.devices.len()).filter(|it| is_informed && self.model.is_out(*it)).collect(),
            is_forged: holder.is_revoked,
            touched_by: BTreeSet::from([device]),
            ..Post::default()
        });
        Ok(self.model.posts.len() - 1)
    }

    fn end_post(&mut self, by: Device, number: usize) {
        self.model.posts[number].is_ended = true;
        self.model.posts[number].is_rightly_ended |= !self.model.devices[by].is_revoked;
        self.model.posts[number].touched_by.insert(by);
    }

    /// Picks somebody else who has an account, if there is anybody.
    fn other_person(&self, device: Device, choice: usize) -> Person {
        let me = self.model.devices[device].person;
        let others = BTreeSet::from_iter(self.model.devices.iter().map(|it| it.person).filter(|it| *it != me));
        pick(others, choice).unwrap_or(me)
    }

    /// Ends all faults and brings all members' devices together.
    fn reunite(&mut self) -> Result<()> {
        self.note("all meet");
        self.close_all()?;
        for device in Vec::from_iter((0..self.model.devices.len()).filter(|it| !self.model.is_out(*it))) {
            self.world.inject(device, Fault::Clock { ahead_ms: 0 });
            self.model.devices[device].clock_ahead_ms = 0;
            self.open(device, true)?;
        }
        self.world.wait(MOMENT * 2)?;
        self.eventually(20, Play::check_people)?;
        self.eventually(20, |play| {
            // A revoked device's block arrives only once somebody has vouched for it.
            for device in Vec::from_iter(play.sights.keys().copied()) {
                for person in play.sights.get(&device).map(|sight| sight.blocked.clone()).unwrap_or_default() {
                    play.ask(device, json!({ "kind": "moderation", "what": "block", "person": person, "on": false }))?;
                }
            }
            play.check()?;
            for (device, holder) in play.model.devices.iter().enumerate() {
                let may_be_out = play.model.is_out(device) || play.model.people[holder.person].is_being_removed;
                ensure!(
                    may_be_out || play.sights.contains_key(&device),
                    "rule 5: d{device} of {} cannot open the pool",
                    NAMES[holder.person]
                );
            }
            play.model.check_agreement(&play.sights)?;
            play.model.check_mail_arrived(play.world.now_ms(), &play.sights)?;
            Vec::from_iter(play.sights.keys().copied())
                .into_iter()
                .try_for_each(|device| play.check_downloads_rest(device).and_then(|()| play.check_timeline(device)))
        })?;
        Vec::from_iter(self.sights.keys().copied())
            .into_iter()
            .rev()
            .take(2)
            .try_for_each(|it| self.check_attachments(it))
    }

    /// Checks that each person's devices have the same settings and read positions.
    fn check_people(&mut self) -> Result<()> {
        let mut states = BTreeMap::<Person, (Device, String)>::new();
        for device in 0..self.model.devices.len() {
            if !self.look(device)? {
                continue;
            }
            let privacy = self.query(device, json!({ "kind": "privacy" }))?;
            let threads = [None].into_iter().chain(NAMES.map(|name| Some(name.to_owned())));
            let positions =
                Vec::from_iter(threads.map(|with| match self.world.query(device, &Query::ReadPosition { with }) {
                    Ok(Answer::ReadPosition(Some(position))) => position.id,
                    _ => String::new(),
                }));
            let state = format!("{:?} {privacy:?} {positions:?}", self.sights[&device].blocked);
            let (first, expected) = states.entry(self.model.devices[device].person).or_insert((device, state.clone()));
            ensure!(*expected == state, "rule 6: d{first} has {expected}, but d{device} has {state}");
        }
        Ok(())
    }

    /// Checks that the timeline has the messages of the history, in the same order.
    fn check_timeline(&mut self, device: Device) -> Result<()> {
        self.look(device)?;
        let query = Query::Timeline { start: TimelineStart::SinceMs(0), limit: 1_000, only_offers: false };
        let Answer::Timeline(items) = self.world.query(device, &query)? else { bail!("another kind of answer") };
        let ids = items.iter().filter(|it| matches!(it, TimelineItem::Message(_))).map(TimelineItem::id);
        ensure!(ids.eq(self.sights[&device].messages.iter().map(|it| &it.id)), "rule 4: d{device} has two histories");
        for ms in BTreeSet::from_iter(items.iter().map(TimelineItem::at_ms)) {
            let query = Query::Timeline { start: TimelineStart::SinceMs(ms), limit: 1, only_offers: false };
            let Answer::Timeline(page) = self.world.query(device, &query)? else { bail!("another kind of answer") };
            let before = items.iter().take_while(|it| page.iter().all(|first| first.id() != it.id())).last();
            ensure!(
                before.is_none_or(|it| it.at_ms() < ms) && page.iter().all(|it| it.at_ms() >= ms),
                "rule 4: d{device} goes to the wrong place for the time {ms}"
            );
        }
        let (mut found, mut next) = (Vec::new(), None);
        while let Some(Reply::Found { messages, before: before @ Some(_) }) =
            self.query(device, json!({ "kind": "search", "words": [], "before": next }))?
        {
            found.extend(messages.into_iter().map(|it| it.id));
            next = before;
        }
        let texts = self.sights[&device].messages.iter().rev().filter(|it| post_of(it).is_some());
        ensure!(texts.map(|it| &it.id).eq(&found), "rule 4: a search on d{device} differs from its history");
        Ok(())
    }

    fn check_downloads_rest(&mut self, device: Device) -> Result<()> {
        let downloads = self.downloads(device)?;
        for download in &downloads {
            ensure!(
                download.state != DownloadState::Running,
                "rule 5: d{device} shows {} ({:.4}) as running for ever",
                download.name,
                download.offer
            );
        }
        let home = self.folder(device).join("home");
        let listed = downloads.iter().filter(|it| it.state != DownloadState::Finished || !it.to.starts_with(&home));
        self.model.check_accepted(device, &self.sights[&device], &Vec::from_iter(listed.map(|it| &*it.offer)))
    }
}

/// Picks an item, counting from the newest.
fn pick<T>(items: impl IntoIterator<Item = T>, choice: usize) -> Option<T> {
    let items = Vec::from_iter(items);
    let at = choice.checked_rem(items.len())?;
    items.into_iter().nth_back(at)
}
