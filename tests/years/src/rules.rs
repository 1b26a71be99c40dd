//! The rules.
//!
//! 1. What a member has received stays, until a person retracts or deletes it or a chosen retention ends.
//! 2. Nobody can read bytes that no person sent to them.
//! 3. The program never destroys a user's file or a last copy on its own inference.
//! 4. What a mark or a status claims is true.
//! 5. When devices meet, they converge, and no job stays stuck without saying so.
//! 6. A person's devices converge: on whispers, read positions and settings.
//! 7. A file can be fetched while its sender, or a mirror with the whole offer, has it and is online.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use crate::disk::{Content, Tree};
use crate::model::{Holder, Model, Post, Sight, post_of};
use crate::world::{DAY_MS, Device, KEEP_DAYS, NAMES};

/// A little less than the mailbox keeps a message.
const MAIL_DAYS: u64 = 28;

impl Model {
    /// Checks rule 2, which holds at every instant, and remembers what the device has received.
    pub(crate) fn record(&mut self, now_ms: u64, device: Device, sight: &Sight) -> Result<()> {
        let holder = &mut self.devices[device];
        holder.open_ms = Some((holder.open_ms.map_or(now_ms, |(first_ms, _)| first_ms), now_ms));
        holder.is_admitted |= sight.messages.iter().any(|it| it.from.device_id == holder.id);
        let mut shown = BTreeSet::from_iter(sight.messages.iter().filter_map(post_of));
        for &number in &shown {
            ensure!(self.may_read(device, &self.posts[number]), "rule 2: d{device} reads message {number}");
            self.posts[number].shown_to.insert(self.devices[device].person);
        }
        let mailed = sight.messages.iter().filter(|it| it.marks.delivery.as_ref().is_some_and(|it| it.in_mailbox));
        // On another device the mark is only about its edit.
        for number in mailed.filter(|it| it.from.device_id == self.devices[device].id).filter_map(post_of) {
            if self.has_mailbox && self.posts[number].mailed_to.is_empty() {
                // What expired during a long absence leaves a gap, which only the author can fill.
                let is_old = |ms: u64| ms + MAIL_DAYS * DAY_MS < now_ms;
                let has_past = self.devices[device].open_ms.is_some_and(|(first_ms, _)| is_old(first_ms));
                let is_owed =
                    |it: &Holder| it.is_admitted && !(has_past && it.open_ms.is_none_or(|(_, ms)| is_old(ms)));
                let owed = (0..self.devices.len()).filter(|it| *it != device && is_owed(&self.devices[*it]));
                self.posts[number].mailed_to = owed.collect();
            }
        }
        for offer in &sight.offers {
            let posts = self.posts_of(offer);
            ensure!(
                posts.iter().any(|it| self.may_read(device, &self.posts[*it])),
                "rule 2: d{device} is offered a {} that nobody sent it",
                offer.name
            );
            // Of equal offers, it may have only one.
            if let [only] = posts[..] {
                shown.insert(only);
            }
        }
        let old = self.offers().filter(|(_, post, _)| post.device == device && self.may_have_expired(device, post));
        let ids = old.filter_map(|(number, _, files)| Some((number, files.id.as_ref()?)));
        let expired = Vec::from_iter(ids.filter(|(_, id)| sight.offers.iter().all(|it| it.id != **id)).map(|it| it.0));
        self.devices[device].expired_offers.extend(expired);
        for (path, &content) in &sight.files {
            self.devices[device].mirrored.extend(path.starts_with("home/mirror").then_some(content));
            self.devices[device].received.extend((!path.starts_with("home")).then_some(content));
            let is_sent = self.offers_with(content).any(|(_, post, _)| self.may_read(device, post));
            ensure!(is_sent || self.writers[content] == device, "rule 2: d{device} has {path:?}, which nobody sent it");
        }
        if !self.devices[device].is_full {
            self.devices[device].posts.extend(shown);
        }
        Ok(())
    }

    /// Checks rules 1, 3 and 4 on a device that has had time to finish what it was doing.
    pub(crate) fn check(&self, device: Device, sight: &Sight) -> Result<()> {
        self.check_posts_stay(device, sight)?;
        self.check_files_stay(device, &sight.files)?;
        self.check_claims(device, sight)
    }

    /// Finds a message that is shown like any other, though its device was revoked when it wrote it.
    pub(crate) fn unmarked_forgery(&self, sight: &Sight) -> Option<usize> {
        let mut unmarked = sight.messages.iter().filter(|it| !it.from.author.contains('[')).filter_map(post_of);
        unmarked.find(|it| self.posts[*it].is_forged && !self.may_misdate())
    }

    /// A member with a slow clock may honestly vouch that it had a message before the revocation.
    fn may_misdate(&self) -> bool {
        self.devices.iter().any(|it| it.has_had_slow_clock)
    }

    fn may_have_expired(&self, device: Device, post: &Post) -> bool {
        self.has_had_retention && post.at_ms + KEEP_DAYS * DAY_MS <= self.devices[device].latest_ms
    }

    fn check_posts_stay(&self, device: Device, sight: &Sight) -> Result<()> {
        let messages = BTreeSet::from_iter(sight.messages.iter().filter_map(post_of));
        for &number in &self.devices[device].posts {
            let post = &self.posts[number];
            let is_there = post.files.as_ref().map_or(messages.contains(&number), |files| {
                sight.offers.iter().any(|it| files.id.as_ref().is_none_or(|id| *id == it.id))
                    || self.later_versions(number).next().is_some()
            });
            let is_blocked = sight.blocked.iter().any(|name| name == NAMES[self.author(post)]);
            ensure!(
                is_there || post.is_ended || is_blocked || self.may_have_expired(device, post),
                "rule 1: d{device} has lost post {number}"
            );
        }
        Ok(())
    }

    fn check_files_stay(&self, device: Device, now: &Tree) -> Result<()> {
        let anywhere = BTreeSet::from_iter(now.values());
        let in_use =
            BTreeSet::from_iter(now.iter().filter(|(path, _)| !path.starts_with("home/trash")).map(|(_, it)| *it));
        for (path, content) in
            self.devices[device].files.iter().filter(|(path, content)| now.get(*path) != Some(content))
        {
            let (is_mirrored, is_own) = (path.starts_with("home/mirror"), self.writers[*content] == device);
            let is_erased =
                self.offers_with(*content).any(|(_, it, _)| it.is_rightly_ended || self.may_have_expired(device, it));
            let is_copy =
                is_mirrored || (path.starts_with("home/trash") && self.devices[device].mirrored.contains(content));
            if is_copy && (is_erased || self.devices[device].has_small_mirror) {
                continue;
            }
            ensure!(anywhere.contains(content), "rule 3: d{device} has destroyed {path:?}");
            ensure!(
                !is_own || self.offers_with(*content).next().is_some(),
                "rule 3: d{device} has moved the user's {path:?}"
            );
            let has_numbered_name = path.to_string_lossy().contains('(');
            ensure!(
                !path.starts_with("inbox") || now.contains_key(path) || has_numbered_name,
                "rule 3: accepting has removed {path:?} on d{device}"
            );
            ensure!(
                !is_mirrored || self.may_evict(device, *content, &in_use),
                "rule 3: the mirror d{device} has dropped {path:?} for nothing"
            );
        }
        Ok(())
    }

    /// A mirror may drop a file for a later version that it has whole or, if it is small, for any other offer.
    fn may_evict(&self, device: Device, content: Content, in_use: &BTreeSet<Content>) -> bool {
        let holder = &self.devices[device];
        let was_whole = |tree: &Tree| tree.values().all(|it| holder.files.values().any(|held| held == it));
        // The user may have changed the accepted copy of the later version since.
        let has_had = |it| in_use.contains(it) || holder.received.contains(it);
        in_use.contains(&content)
            || holder.may_trash_mirror
            || self.offers_with(content).any(|(number, post, files)| {
                post.is_ended
                    || !was_whole(&files.tree)
                    || self.later_versions(number).any(|(_, post, new)| post.is_ended || new.tree.values().all(has_had))
            })
    }

    fn check_claims(&self, device: Device, sight: &Sight) -> Result<()> {
        for (message, number) in sight.messages.iter().filter_map(|it| Some((it, post_of(it)?))) {
            let post = &self.posts[number];
            let (author, is_marked) = (self.author(post), message.from.author.contains('['));
            ensure!(
                message.from.device_id == self.devices[post.device].id,
                "rule 4: d{device} shows message {number} from another device"
            );
            ensure!(
                !is_marked || self.people[author].was_ever_out || self.devices[post.device].is_revoked,
                "rule 4: d{device} doubts message {number}"
            );
            for reaction in &message.marks.reactions {
                ensure!(
                    reaction.sign == number.to_string(),
                    "rule 4: d{device} shows a reaction to {} at message {number}",
                    reaction.sign
                );
            }
            for name in message.marks.delivery.iter().flat_map(|it| &it.delivered_to) {
                let mut theirs = self.devices.iter().enumerate().filter(|(_, it)| NAMES[it.person] == name);
                let may_have_it = theirs.any(|(other, it)| {
                    post.shown_to.contains(&it.person)
                        || it.has_unseen_posts
                        || self.people[it.person].has_blocked
                        || self.may_have_expired(other, post)
                });
                ensure!(may_have_it || post.is_ended, "rule 4: d{device} claims that {name} has message {number}");
            }
        }
        let mirrored = sight.files.keys().filter(|path| path.starts_with("home/mirror"));
        let held = BTreeSet::from_iter(mirrored.map(|path| path.iter().nth(3))).len() as u64;
        ensure!(
            sight.mirror.offers <= held,
            "rule 4: the mirror d{device} claims {} offers and has {held}",
            sight.mirror.offers
        );
        Ok(())
    }

    /// Checks that each accepted offer has arrived, or is among the `listed` downloads, which say what they wait for.
    pub(crate) fn check_accepted(&self, device: Device, sight: &Sight, listed: &[&str]) -> Result<()> {
        let holder = &self.devices[device];
        for offer in sight.offers.iter().filter(|it| !listed.contains(&&*it.id) && !it.from.author.contains('[')) {
            let is_missing = |number: usize| {
                let post = &self.posts[number];
                holder.accepts.get(&post.device).is_some_and(|first| *first <= number)
                    && post.files.iter().flat_map(|it| it.tree.values()).any(|it| !holder.received.contains(it))
            };
            ensure!(
                !self.posts_of(offer).into_iter().all(is_missing),
                "rule 5: d{device} has not accepted {:.4}",
                offer.id
            );
        }
        Ok(())
    }

    /// Checks that the messages which were marked as in the mailbox have arrived, whatever became of their authors' stores.
    pub(crate) fn check_mail_arrived(&self, now_ms: u64, sights: &BTreeMap<Device, Sight>) -> Result<()> {
        let is_fresh = |post: &Post| post.to.is_none() && !post.is_ended && now_ms < post.at_ms + MAIL_DAYS * DAY_MS;
        for (number, post) in
            self.posts.iter().enumerate().filter(|(_, it)| is_fresh(it) && sights.contains_key(&it.device))
        {
            for (device, sight) in sights.iter().filter(|(it, _)| post.mailed_to.contains(it)) {
                let holder = &self.devices[*device];
                let is_excused = holder.was_rolled_back
                    || self.people[holder.person].was_ever_out
                    || self.may_have_expired(*device, post);
                ensure!(
                    is_excused || sight.messages.iter().any(|it| post_of(it) == Some(number)),
                    "rule 4: message {number} was in the mailbox, and has not reached d{device}"
                );
            }
        }
        Ok(())
    }

    /// Checks rule 5 for devices that are all online, with right clocks and nobody blocked.
    pub(crate) fn check_agreement(&self, sights: &BTreeMap<Device, Sight>) -> Result<()> {
        // Only its author can merge a forked chain. If that is gone, devices keep their branches and warn.
        let may_be_forked = |device: &Device| self.devices[*device].was_rolled_back && !sights.contains_key(device);

        for (number, post) in self.posts.iter().enumerate() {
            if post.touched_by.iter().any(may_be_forked) || sights.keys().any(|it| self.may_have_expired(*it, post)) {
                continue;
            }
            let mut views = BTreeMap::<String, Vec<Device>>::new();
            let is_late = || {
                let mut shown = sights.values().flat_map(|it| &it.messages).filter(|it| post_of(it) == Some(number));
                shown.all(|it| it.from.author.ends_with(']'))
            };
            let is_reader =
                |it: &Device| post.to.is_none_or(|to| [to, self.author(post)].contains(&self.devices[*it].person));
            for (device, sight) in sights.iter().filter(|(device, _)| is_reader(device)) {
                let copies = Vec::from_iter(sight.messages.iter().filter(|it| post_of(it) == Some(number)));
                ensure!(copies.len() <= 1, "rule 5: d{device} shows message {number} twice");
                let is_undone = post.files.is_none() && !post.is_rightly_ended && !self.may_misdate();
                ensure!(
                    !is_undone || !copies.is_empty() || !self.devices[*device].posts.contains(&number),
                    "rule 1: a thief has erased message {number} on d{device}"
                );
                // A late checkpoint is refused with all that follows, since earlier releases would delete by it.
                if self.may_have_checkpoints
                    && post.files.is_none()
                    && copies.is_empty()
                    && (post.is_forged || is_late())
                {
                    continue;
                }
                let view = match (&post.files, copies.first()) {
                    (None, Some(it)) => format!("{} by {} {:?}", it.text, it.from.author, it.marks.reactions),
                    // A whisper of the same files stands in for the offer.
                    (Some(files), _)
                        if self
                            .offers()
                            .all(|(at, it, other)| at == number || it.to.is_none() || other.tree != files.tree) =>
                    {
                        let offer = sight.offers.iter().find(|it| Some(&it.id) == files.id.as_ref());
                        // The list has one row for equal offers, and prefers the device's own.
                        let is_unique = self.offers().all(|(at, _, other)| at == number || other.tree != files.tree);
                        format!("{:?}", offer.map(|it| is_unique.then_some((&it.marks.caption, &it.marks.reactions))))
                    }
                    _ => "nothing".into(),
                };
                views.entry(view).or_default().push(*device);
            }
            let rule = if post.to.is_some() { 6 } else { 5 };
            ensure!(views.len() <= 1, "rule {rule}: the devices disagree on post {number}: {views:?}");
        }
        Ok(())
    }
}
