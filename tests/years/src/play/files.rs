//! The acts on files. Each device sends a file `scan` and a folder `camera`, so that paths and names meet often.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use rockpool_device::api::{ListedDownload, OfferView, Reply};
use serde_json::json;

use super::{MOMENT, Play, WHILE, pick};
use crate::history::Files;
use crate::world::{Device, NAMES, Person};
use crate::{disk, model};

impl Play<'_> {
    pub(super) fn use_files(&mut self, device: Device, act: Files, choice: usize) -> Result<()> {
        let (other, folder) = (self.other_person(device, choice), self.folder(device));
        let name = if choice.is_multiple_of(3) { "scan" } else { "camera" };
        let request = match act {
            Files::Send | Files::Follow => return self.send(device, name, None, act == Files::Follow, choice),
            Files::SendWhisper => return self.send(device, name, Some(other), false, choice),
            Files::Resend => {
                return self
                    .change_source(device, name, choice)
                    .and_then(|()| self.send(device, name, None, false, usize::from(choice >= 30)));
            }
            Files::Overwrite if choice < 90 => {
                return self.change_source(device, name, choice).and_then(|()| self.world.wait(WHILE));
            }
            Files::Overwrite => {
                let received = ["got", "inbox"].into_iter().flat_map(|it| disk::read(&folder, it).into_keys());
                return pick(received, choice).map_or(Ok(()), |path| self.write(device, &path));
            }
            Files::Caption => return self.amend_offer(device, choice),
            Files::Rot => return self.rot_mirror(device, choice),
            Files::Withdraw => return self.withdraw(device, choice),
            Files::Get | Files::Replace => return self.get(device, act == Files::Replace, choice),
            Files::DropDownload => return self.drop_download(device, choice),
            Files::Accept => return self.accept(device, other, choice < 110),
            Files::Mirror if choice < 110 => {
                self.model.devices[device].has_small_mirror |= choice >= 80;
                json!({ "kind": "mirror", "disk_bytes": if choice < 80 { 1 << 30 } else { 40_000 } })
            }
            Files::Mirror => {
                self.ask(device, json!({ "kind": "mirror", "disk_bytes": 0 }))?;
                self.forget_files(device, "home");
                return self.world.wait(MOMENT);
            }
        };
        self.ask(device, request).map(drop)
    }

    fn accept(&mut self, device: Device, from: Person, is_on: bool) -> Result<()> {
        let (from, to) = (NAMES[from], self.folder(device).join("inbox"));
        let request = match is_on {
            true => json!({ "kind": "accept_offers", "from": from, "to": to, "max_bytes": 1 << 30 }),
            false => json!({ "kind": "stop_accepting", "from": from }),
        };
        let before = std::mem::take(&mut self.model.devices[device].accepts);
        if let Some(Reply::TransferSettings(settings)) = self.ask(device, request)? {
            let senders = (0..self.model.devices.len()).filter(|sender| {
                settings.accepted.iter().any(|it| it.device.device_id == self.model.devices[*sender].id)
            });
            let first_post = |sender| before.get(&sender).copied().unwrap_or(self.model.posts.len());
            self.model.devices[device].accepts = senders.map(|it| (it, first_post(it))).collect();
        }
        Ok(())
    }

    /// Tells the model that the user has given up these files.
    pub(super) fn forget_files(&mut self, device: Device, below: impl AsRef<Path>) {
        self.model.devices[device].files.retain(|path, _| !path.starts_with(&below));
    }

    fn write(&mut self, device: Device, path: &Path) -> Result<()> {
        let content = self.model.writers.len();
        self.note(&format!("  d{device} writes {content} to {path:?}"));
        self.model.writers.push(device);
        // The program may have moved another known file here since the last check.
        let old = disk::read(&self.folder(device), &path.to_string_lossy()).into_values().next();
        self.model.devices[device].files.retain(|_, held| Some(*held) != old);
        self.model.devices[device].files.insert(path.into(), content);
        disk::write(&self.folder(device).join(path), content)
    }

    fn change_source(&mut self, device: Device, name: &'static str, choice: usize) -> Result<()> {
        let (top, folder) = (Path::new("out").join(name), self.folder(device));
        if name == "camera" && choice.is_multiple_of(2) {
            let _ = fs::remove_dir_all(folder.join(&top));
            self.forget_files(device, &top);
        }
        let path: PathBuf = if name == "scan" { top } else { top.join(["a", "b", "A", "sub/c", "d"][choice % 5]) };
        self.write(device, &path)?;

        // Whoever follows a path has agreed to whatever it will hold, until the next `send`.
        let now = disk::read(&folder.join("out"), name);
        let followed = self
            .model
            .offers()
            .filter(|(_, post, files)| post.device == device && files.name == name && files.is_followed);
        for mut files in Vec::from_iter(followed.map(|(.., files)| files.clone())) {
            files.tree.clone_from(&now);
            files.tree.retain(|path, _| files.excluded.is_none_or(|it| !path.ends_with(it)));
            let number = self.add_post(device, None)?;
            // The version may be written much later.
            self.model.posts[number].hidden_from.clear();
            self.model.posts[number].files =
                Some(model::Files { id: None, is_followed: false, is_from_following: true, ..files });
        }
        self.end_unheard_versions();
        Ok(())
    }

    fn send(
        &mut self,
        device: Device,
        name: &'static str,
        to: Option<Person>,
        is_followed: bool,
        choice: usize,
    ) -> Result<()> {
        let out = self.folder(device).join("out");
        if !out.join(name).exists() {
            [5, 1].into_iter().try_for_each(|choice| self.change_source(device, name, choice))?;
        }
        let (mut tree, paths) = (disk::read(&out, name), [out.join(name)]);
        let request = match (to, choice) {
            (Some(to), _) => json!({ "kind": "whisper_files", "to": NAMES[to], "paths": paths }),
            (_, 80..) if is_followed && tree.len() > 1 => {
                json!({ "kind": "send_captioned", "paths": paths, "follow": true, "exclude": ["b"] })
            }
            _ if is_followed => json!({ "kind": "send_captioned", "paths": paths, "follow": true }),
            (_, 100..) => json!({ "kind": "send_captioned", "paths": paths, "preview": { "caption": "look" } }),
            (_, 80..) if tree.len() > 1 => {
                json!({ "kind": "send_filtered", "paths": paths, "exclude": ["b"] })
            }
            (_, 1) => json!({ "kind": "send_captioned", "paths": paths, "replace": true }),
            _ => json!({ "kind": "send", "paths": paths }),
        };
        let excluded = request.get("exclude").map(|_| "b");
        tree.retain(|path, _| excluded.is_none_or(|it| !path.ends_with(it)));
        let number = self.add_post(device, to)?;
        let id = if let Some(Reply::Offered(offer)) = self.ask(device, request)? { Some(offer.id) } else { None };
        let earlier =
            self.model.posts.iter_mut().filter(|post| post.device == device).filter_map(|post| post.files.as_mut());
        earlier.filter(|files| files.name == name && id.is_some()).for_each(|files| files.is_followed = false);
        let is_from_following =
            self.model.offers().any(|(_, post, it)| post.device == device && it.is_from_following && it.tree == tree);
        self.model.posts[number].files =
            Some(model::Files { name, tree, id, is_followed, is_from_following, excluded });
        self.end_unheard_versions();
        Ok(())
    }

    pub(super) fn pick_offer(
        &self,
        device: Device,
        choice: usize,
        wanted: impl Fn(&OfferView) -> bool,
    ) -> Option<OfferView> {
        pick(self.sights[&device].offers.iter().filter(|it| wanted(it)).cloned(), choice % 3)
    }

    /// Edits the caption of an offer of one's own, or reacts to another.
    fn amend_offer(&mut self, device: Device, choice: usize) -> Result<()> {
        let Some(offer) = self.pick_offer(device, choice, |_| true) else { return Ok(()) };
        let equal = self.model.offers().filter(|(.., it)| it.id.as_ref().is_none_or(|id| *id == offer.id));
        for number in Vec::from_iter(equal.map(|(number, ..)| number)) {
            self.model.posts[number].touched_by.insert(device);
        }
        let request = match offer.from.author == NAMES[self.model.devices[device].person] {
            true => {
                json!({ "kind": "edit", "message": offer.marks.message, "text": format!("edit {}", self.trace.steps) })
            }
            false => json!({ "kind": "react", "message": offer.marks.message, "sign": "ok" }),
        };
        self.ask(device, request).map(drop)
    }

    fn withdraw(&mut self, device: Device, choice: usize) -> Result<()> {
        let me = NAMES[self.model.devices[device].person];
        let Some(offer) = self.pick_offer(device, choice, |it| it.from.author == me) else { return Ok(()) };
        let is_it = |files: &model::Files| files.id.as_ref().map_or(files.name == offer.name, |id| *id == offer.id);
        for number in Vec::from_iter(self.model.offers().filter(|(.., files)| is_it(files)).map(|(number, ..)| number))
        {
            self.end_post(device, number);
        }
        let senders = self.model.offers().filter(|(.., files)| is_it(files));
        let senders = Vec::from_iter(senders.map(|(_, post, _)| (post.device, offer.name.clone(), device)));
        self.model.withdrawals.extend(senders);
        self.end_unheard_versions();
        let request = if choice < 80 {
            json!({ "kind": "withdraw", "offer": offer.id })
        } else {
            json!({ "kind": "retract", "message": offer.marks.message })
        };
        self.ask(device, request).map(drop)
    }

    /// A withdrawal may end what following sends until its device hears of that.
    fn end_unheard_versions(&mut self) {
        for (sender, name, by) in self.model.withdrawals.clone() {
            if sender == by && !self.model.devices[by].was_rolled_back {
                continue;
            }
            let versions = self
                .model
                .offers()
                .filter(|(_, post, it)| post.device == sender && it.name == name && it.is_from_following);
            Vec::from_iter(versions.map(|(number, ..)| number)).into_iter().for_each(|it| self.end_post(by, it));
        }
    }

    fn get(&mut self, device: Device, replace: bool, choice: usize) -> Result<()> {
        let Some(offer) = self.pick_offer(device, choice, |it| !it.from.this_device || choice >= 100) else {
            return Ok(());
        };
        let (to, only) = (self.folder(device).join("got"), if choice % 10 == 9 { vec!["b"] } else { vec![] });
        if choice % 10 == 8 {
            self.ask(device, json!({ "kind": "prefer", "offer": offer.id, "first": true }))?;
        }
        // The user's own choice of files settles an offer.
        self.model.devices[device].accepts.retain(|_, _| only.is_empty());
        let kind = if replace || !only.is_empty() { "get_selected" } else { "get" };
        let reply =
            self.ask(device, json!({ "kind": kind, "offer": offer.id, "to": to, "only": only, "replace": replace }))?;
        if let Some(Reply::Downloaded(done)) = reply
            && let Some((.., files)) = self.model.offers().find(|(.., files)| files.id.as_ref() == Some(&done.offer))
        {
            let here = disk::read(&to, "");
            let found = files.tree.values().filter(|content| here.values().any(|it| it == *content)).count() as u64;
            ensure!(found >= done.files, "rule 4: d{device} claims {} downloaded files, and has {found}", done.files);
        }
        Ok(())
    }

    fn drop_download(&mut self, device: Device, choice: usize) -> Result<()> {
        let Some(download) = pick(self.downloads(device)?, choice) else { return Ok(()) };
        self.model.devices[device].accepts.clear();
        if choice < 60 {
            return self
                .ask(device, json!({ "kind": "cancel", "offer": download.offer, "discard": choice < 30 }))
                .map(drop);
        }
        let before = self.files_of(device);
        self.ask(device, json!({ "kind": "delete_download", "offer": download.offer }))?;
        let (after, folder) = (self.files_of(device), self.folder(device));
        let is_deleted = |path: &PathBuf, content: &usize| {
            !after.contains_key(path)
                && folder.join(path).starts_with(&download.to)
                && self.model.offers_with(*content).next().is_some()
        };
        let deleted = disk::Tree::from_iter(before.into_iter().filter(|(path, content)| is_deleted(path, content)));
        self.model.devices[device]
            .files
            .retain(|path, held| !deleted.contains_key(path) && deleted.values().all(|it| it != held));
        Ok(())
    }

    pub(super) fn downloads(&mut self, device: Device) -> Result<Vec<ListedDownload>> {
        let mut all: Vec<ListedDownload> = Vec::new();
        while let Some(Reply::Downloads(page)) =
            self.query(device, json!({ "kind": "downloads", "after": all.last().map(|it| &it.offer) }))?
            && !page.is_empty()
        {
            all.extend(page);
        }
        Ok(all)
    }
}
