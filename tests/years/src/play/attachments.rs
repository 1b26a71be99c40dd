//! Rule 7, and the visits in turn by which files pass through the mailbox or return to a mirror.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use rockpool_device::api::queries::{MailboxFiles, Query};
use rockpool_device::api::{DownloadState, ListedDownload, OfferView};
use serde_json::json;

use super::{MOMENT, Play, WHILE, pick};
use crate::disk;
use crate::history::Files;
use crate::world::{Device, Fault};

impl Play<'_> {
    /// Opens the pool on this device alone, for long enough to serve the mailbox. Returns whether it is open.
    fn visit_alone(&mut self, device: Device) -> Result<bool> {
        self.close_all()?;
        self.open(device, false)?;
        self.world.wait(WHILE)?;
        self.look(device)
    }

    /// Returns an offer's sender and files, if that is a member who still has them, and nobody else has sent the same.
    fn intact_source(&self, offer: &OfferView) -> Option<(Device, disk::Tree)> {
        let (number, post, files) = self.model.offers().find(|(.., it)| it.id.as_ref() == Some(&offer.id))?;
        let (holder, out) = (&self.model.devices[post.device], disk::read(&self.folder(post.device).join("out"), ""));
        let is_intact = files.tree.iter().all(|(path, it)| out.get(path) == Some(it))
            && self.model.offers().all(|(other, _, it)| other == number || it.tree != files.tree);
        (is_intact
            && !holder.was_rolled_back
            && !holder.expired_offers.contains(&number)
            && !self.model.is_out(post.device))
        .then(|| (post.device, files.tree.clone()))
    }

    fn lists(&self, device: Device, offer: &OfferView) -> bool {
        self.sights.get(&device).is_some_and(|sight| sight.offers.iter().any(|it| it.id == offer.id))
    }

    /// A device asks for an older offer, and must get it from a sender whom it never meets, even if the cluster damages it once.
    pub(super) fn ask_for_files(&mut self, reader: Device, choice: usize) -> Result<()> {
        if self.model.is_out(reader) || !self.visit_alone(reader)? {
            return Ok(());
        }
        let downloads = self.downloads(reader)?;
        let offer = self.pick_offer(reader, choice, |offer| {
            !offer.from.this_device && downloads.iter().all(|it| it.offer != offer.id)
        });
        let Some(((sender, tree), offer)) = offer.and_then(|it| Some((self.intact_source(&it)?, it))) else {
            return Ok(());
        };
        self.world.inject(reader, Fault::MailboxQuota(u64::MAX));
        self.world.query(reader, &Query::RequestFiles { offers: vec![offer.id.clone()] })?;
        self.world.wait(WHILE)?;
        let to = self.folder(reader).join("last").join(&offer.id);
        for turn in 0..if choice < 40 || self.model.first_undamaged_post > 0 { 2 } else { 1 } {
            if !(self.visit_alone(sender)? && self.lists(sender, &offer)) {
                return Ok(());
            }
            if choice < 40 && turn == 0 && self.world.inject(reader, Fault::DamagedParts) {
                self.model.first_undamaged_post = self.model.posts.len();
            }
            if !(self.visit_alone(reader)? && self.lists(reader, &offer)) {
                return Ok(());
            }
            self.ask(reader, json!({ "kind": "get", "offer": offer.id, "to": to }))?;
        }
        let here = BTreeSet::from_iter(disk::read(&to, "").into_values());
        ensure!(tree.values().all(|it| here.contains(it)), "rule 7: d{reader} has asked for {:.4} in vain", offer.id);
        Ok(())
    }

    /// Damages a mirrored file without changing its size or time. The mirror must notice within a week, and repair it.
    pub(super) fn rot_mirror(&mut self, mirror: Device, choice: usize) -> Result<()> {
        let (folder, downloads) = (self.folder(mirror), self.downloads(mirror)?);
        let copies =
            downloads.iter().filter(|it| it.state == DownloadState::Finished && it.to.starts_with(folder.join("home")));
        let Some(copy) = pick(copies, choice) else { return Ok(()) };
        let offer = self.pick_offer(mirror, 0, |it| it.id == copy.offer && !it.from.this_device);
        self.close_all()?;
        let Some((path, content)) = pick(disk::read(&copy.to, ""), choice) else { return Ok(()) };
        self.note(&format!("  d{mirror} has rot in {content}"));
        let file = fs::File::options().write(true).open(copy.to.join(path))?;
        let modified = file.metadata()?.modified()?;
        std::io::Write::write_all(&mut &file, b"x").and_then(|()| file.set_modified(modified))?;
        let holder = &mut self.model.devices[mirror];
        holder.files.retain(|path, held| *held != content || !path.starts_with("home"));
        holder.received.insert(content);
        // In place of a week, which a real world cannot skip.
        for entry in fs::read_dir(folder.join("home"))?.flatten() {
            entry
                .path()
                .extension()
                .filter(|it| *it == "checked")
                .map(|_| fs::remove_file(entry.path()))
                .transpose()?;
        }
        self.visit_alone(mirror)?;
        let Some(((sender, _), offer)) = offer.and_then(|it| Some((self.intact_source(&it)?, it))) else {
            return Ok(());
        };
        self.open(sender, false)?;
        self.eventually(12, |play| {
            let is_owed =
                play.look(mirror)? && play.look(sender)? && [mirror, sender].iter().all(|it| play.lists(*it, &offer));
            let is_back = || play.sights[&mirror].files.values().any(|it| *it == content);
            let is_excused = play.model.devices[mirror].has_small_mirror || offer.from.author.contains('[');
            ensure!(!is_owed || is_excused || is_back(), "rule 7: the mirror d{mirror} has not repaired {content}");
            Ok(())
        })
    }

    /// Sends files while nobody else is online. Another device then comes alone, and must get all that it shows as held.
    pub(super) fn mail_files(&mut self, sender: Device, choice: usize) -> Result<()> {
        self.close_all()?;
        if self.open(sender, false)? {
            self.use_files(sender, if choice.is_multiple_of(2) { Files::Resend } else { Files::SendWhisper }, choice)?;
            self.world.wait(MOMENT * 4)?;
            self.close(sender, false)?;
        }
        let others = (0..self.model.devices.len()).filter(|it| *it != sender && !self.model.is_out(*it));
        let Some(reader) = pick(others, choice / 2) else { return Ok(()) };
        self.open(reader, false)?;
        self.world.wait(MOMENT * 4)?;
        if self.look(reader)? { self.check_attachments(reader) } else { Ok(()) }
    }

    /// Checks rule 7 for each offer that a device lacks, once the downloads rest.
    pub(super) fn check_attachments(&mut self, device: Device) -> Result<()> {
        for offer in self.sights[&device].offers.clone() {
            // An automatic download may have begun during the last turn.
            let downloads = self.downloads(device)?;
            let Some((.., files)) = self.model.offers().find(|(.., it)| it.id.as_ref() == Some(&offer.id)) else {
                continue;
            };
            let (tree, to) = (files.tree.clone(), self.folder(device).join("last").join(&offer.id));
            if offer.from.this_device || downloads.iter().any(|it| it.offer == offer.id) {
                continue;
            }
            let wanted = self.reachable_contents(&offer, &tree)?;
            if wanted.is_empty() {
                continue;
            }
            self.ask(device, json!({ "kind": "get", "offer": offer.id, "to": to }))?;
            self.eventually(10, |play| {
                play.look(device)?;
                let is_open = play.sights[&device].offers.iter().any(|it| it.id == offer.id);
                let here = BTreeSet::from_iter(disk::read(&to, "").into_values());
                ensure!(
                    !is_open || wanted.is_subset(&here),
                    "rule 7: d{device} has {here:?} of {wanted:?} in {:.4}",
                    offer.id
                );
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Returns the files of an offer that its sender still has, or all if the mailbox or an earlier check has them.
    fn reachable_contents(&mut self, offer: &OfferView, tree: &disk::Tree) -> Result<BTreeSet<disk::Content>> {
        let is_held = offer.marks.mailbox_files == Some(MailboxFiles::Held)
            && self.model.posts_of(offer).iter().all(|it| *it >= self.model.first_undamaged_post);
        let mut contents = BTreeSet::from_iter(tree.values().copied().filter(|_| is_held));
        for device in Vec::from_iter(self.sights.keys().copied()) {
            let (holder, out) = (&self.model.devices[device], disk::read(&self.folder(device).join("out"), ""));
            let has_expired = self.model.posts_of(offer).iter().all(|it| holder.expired_offers.contains(it));
            if holder.id == offer.from.device_id && !holder.was_rolled_back && !has_expired {
                contents.extend(tree.iter().filter(|(path, it)| out.get(*path) == Some(it)).map(|(_, it)| *it));
            }
            let has_all = |it: &ListedDownload| {
                (it.offer == offer.id && it.state == DownloadState::Finished && offer.whispered_to.is_none())
                    && disk::read(&it.to, "") == *tree
            };
            // Equal files that were whispered are served only to their readers.
            let is_public = self.model.offers().all(|(_, post, it)| it.tree != *tree || post.to.is_none());
            if is_public && self.downloads(device)?.iter().any(|it| has_all(it) && it.to.ends_with(&offer.id)) {
                contents.extend(tree.values());
            }
        }
        Ok(contents)
    }
}
