//! What happens to devices, accounts and the cluster.

use anyhow::{Context, Result};
use serde_json::json;

use super::{MOMENT, Play, WHILE};
use crate::history::{Files, Life, Step, Talk};
use crate::model::Holder;
use crate::world::{Change, DAY_MS, Device, Fault, NAMES, Person};

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * DAY_MS.cast_signed();

impl Play<'_> {
    pub(super) fn live(
        &mut self,
        device: Device,
        act: Life,
        Step { person, slot, choice, is_hurried, .. }: Step,
    ) -> Result<()> {
        let owner = self.owner()?;
        match act {
            Life::Visit => _ = self.open(device, is_hurried)?,
            Life::Gather => self.gather(choice)?,
            Life::Close | Life::Crash => self.close(device, act == Life::Crash)?,
            Life::DaysPass => {
                self.close_all()?;
                self.world.skip_days([1, 3, 20, 50, 200, 400][choice % 6]);
            }
            Life::Outage => self.outage(device, choice)?,
            Life::ReplaceDevice => {
                self.close(device, true)?;
                if let Some(new) = self.add_device(person, |new| Change::AddDevice { person, new, sponsor: None })? {
                    self.model.people[person].slots[slot] = Some(new);
                    self.model.devices[device].is_revoked = self.change(Change::Revoke { by: new, device })?;
                }
            }
            Life::BackUp => {
                self.close(device, false)?;
                self.world.back_up(device)?;
                self.model.devices[device].posts_in_backup = Some(self.model.devices[device].posts.clone());
            }
            Life::Restore | Life::LoseStore => self.roll_back(device, act == Life::Restore)?,
            Life::WrongClock => {
                let ahead_ms = [HOUR_MS, -HOUR_MS, 0, YEAR_MS, -YEAR_MS, 20 * HOUR_MS][choice % 6];
                self.model.devices[device].has_had_slow_clock |= ahead_ms < 0;
                self.set_clock(device, ahead_ms)?;
            }
            Life::FillDisk if !self.open(device, false)? => {}
            Life::FillDisk if choice < 60 => {
                self.model.devices[device].is_full = self.world.inject(device, Fault::FullHome)
            }
            Life::FillDisk => _ = self.world.inject(device, Fault::FullDownloads),
            Life::Mailbox => {
                let on = choice < 90;
                if self.change(Change::Mailbox { by: owner, on })? {
                    self.model.has_mailbox = on;
                    self.model.posts.iter_mut().filter(|_| !on).for_each(|post| post.mailed_to.clear());
                }
            }
            Life::MailboxFiles => {
                let on = choice < 110;
                self.model.has_mailbox |= self.change(Change::MailboxFiles { by: owner, on })? && on;
                if choice < 70 && !is_hurried {
                    self.mail_files(device, choice)?;
                }
            }
            Life::MailboxQuota => _ = self.world.inject(device, Fault::MailboxQuota([0, 20_000, 400_000][choice % 3])),
            Life::AskForFiles => {
                self.close_all()?;
                if self.change(Change::MailboxFiles { by: owner, on: true })? {
                    self.model.has_mailbox = true;
                    self.ask_for_files(device, choice)?;
                }
            }
            Life::LongHistory => {
                self.model.may_have_checkpoints = true;
                self.close(device, false)?;
                if self.world.inject(device, Fault::LowThresholds) && self.open(device, is_hurried)? {
                    (0..choice % 20).try_for_each(|_| self.talk(device, Talk::Say, 0))?;
                }
            }
            Life::Relay => _ = self.change(Change::Relay { by: owner, on: choice < 60 })?,
            Life::Retention => {
                self.model.has_had_retention |= self.change(Change::Retention { by: owner, on: choice < 90 })?
            }
            // The pool keeps its owner.
            _ if person == 0 => {}
            Life::Remove if self.is_outage => {
                (self.model.people[person].is_being_removed, self.model.people[person].was_ever_out) = (true, true);
                self.open(owner, false)?;
                self.ask(owner, json!({ "kind": "remove", "person": NAMES[person] }))?;
            }
            Life::Leave | Life::Remove => {
                let change =
                    if act == Life::Leave { Change::Leave(device) } else { Change::Remove { by: owner, person } };
                self.model.people[person].has_left |= self.shut_out(person, change)?;
            }
            Life::DeleteAccount => {
                self.model.people[person].is_deleted |= self.shut_out(person, Change::Delete(person))?
            }
            Life::Suspend => self.model.people[person].is_suspended |= self.change(Change::Suspend(person, true))?,
            Life::Rejoin => {
                if self.model.people[person].is_suspended {
                    self.model.people[person].is_suspended = !self.change(Change::Suspend(person, false))?;
                } else if self.model.people[person].has_left {
                    self.model.people[person].has_left = !self.change(Change::Join { inviter: owner, device })?;
                }
                self.model.readmit();
            }
        }
        Ok(())
    }

    /// Returns a person's device, after signing up or linking it if it is new.
    pub(super) fn device_in(&mut self, person: Person, slot: usize) -> Result<Option<Device>> {
        let slots = self.model.people[person].slots;
        let sponsor = slots.into_iter().flatten().next();
        if slots[slot].is_some() || self.is_outage {
            return Ok(slots[slot].or(sponsor));
        }
        let new = self.add_device(person, |new| {
            if sponsor.is_some() { Change::AddDevice { person, new, sponsor } } else { Change::SignUp(person, new) }
        })?;
        self.model.people[person].slots[slot] = new;
        new.iter().for_each(|new| self.model.devices[*new].is_admitted = sponsor.is_none());
        if let Some(device) = new.filter(|_| sponsor.is_none() && person > 0) {
            anyhow::ensure!(
                self.change(Change::Join { inviter: self.owner()?, device })?,
                "{} cannot join",
                NAMES[person]
            );
        }
        Ok(new)
    }

    /// Closes every pool, and ends an outage.
    pub(super) fn close_all(&mut self) -> Result<()> {
        (0..self.model.devices.len()).try_for_each(|device| self.close(device, false))?;
        if std::mem::take(&mut self.is_outage) { self.world.set_cluster(true) } else { Ok(()) }
    }

    fn owner(&self) -> Result<Device> {
        self.model.people[0].slots[0].context("the owner has a device")
    }

    fn change(&mut self, change: Change) -> Result<bool> {
        let is_made = self.world.change(change)?;
        self.note(&format!("  {change:?}: {is_made}"));
        let is_anybody_out =
            self.model.people.iter().any(|it| it.has_left || it.is_being_removed || it.is_deleted || it.is_suspended);
        anyhow::ensure!(is_made || self.is_outage || is_anybody_out, "{change:?} is refused for no reason");
        self.world.wait(MOMENT).map(|()| is_made)
    }

    fn shut_out(&mut self, person: Person, change: Change) -> Result<bool> {
        self.model.people[person].was_ever_out = true;
        // The mirror of a pool that the account has left goes to the trash.
        self.model.devices.iter_mut().filter(|it| it.person == person).for_each(|it| it.may_trash_mirror = true);
        self.change(change)
    }

    fn add_device(&mut self, person: Person, change: impl Fn(Device) -> Change) -> Result<Option<Device>> {
        let new = self.model.devices.len();
        std::fs::create_dir_all(self.folder(new))?;
        let is_added = self.change(change(new))?;
        self.model.devices.extend(is_added.then(|| Holder { person, ..Holder::default() }));
        Ok(is_added.then_some(new))
    }

    fn set_clock(&mut self, device: Device, ahead_ms: i64) -> Result<()> {
        self.look(device)?;
        if self.world.inject(device, Fault::Clock { ahead_ms }) {
            self.model.devices[device].clock_ahead_ms = ahead_ms;
        }
        Ok(())
    }

    /// Opens the pool on up to five devices, whether or not they still have a right to it.
    fn gather(&mut self, choice: usize) -> Result<()> {
        let count = self.model.devices.len();
        (0..count.min(5)).try_for_each(|it| self.open((it + choice) % count, true).map(drop))
    }

    /// Stops the cluster while people meet on a LAN, or starts it again. Thieves come too, with their clocks set back.
    fn outage(&mut self, device: Device, choice: usize) -> Result<()> {
        self.is_outage = !self.is_outage;
        self.world.set_cluster(!self.is_outage)?;
        if !self.is_outage {
            return Ok(());
        }
        let (outsiders, members): (Vec<_>, Vec<_>) =
            (0..self.model.devices.len()).rev().partition(|it| self.model.is_out(*it));
        // A thief may have an old copy of the home.
        if let Some(stolen) = outsiders.iter().find(|it| self.model.devices[**it].is_revoked && choice % 4 == 3) {
            self.roll_back(*stolen, true)?;
        }
        // Who comes first decides who has heard what.
        match choice % 3 {
            0 => self.gather(choice)?,
            1 => {
                members.iter().rev().take(4).try_for_each(|it| self.open(*it, true).map(drop))?;
                self.world.wait(WHILE)?;
            }
            _ => {
                members.iter().try_for_each(|it| self.close(*it, false))?;
                self.open(device, true)?;
            }
        }
        outsiders.iter().take(3).try_for_each(|it| self.open(*it, true).map(drop))?;
        for stolen in Vec::from_iter(self.sights.keys().copied().filter(|it| self.model.devices[*it].is_revoked)) {
            self.set_clock(stolen, -YEAR_MS)?;
            match choice {
                _ if !self.look(stolen)? => continue,
                ..50 => {}
                50..80 => self.talk(stolen, Talk::Retract, choice)?,
                80..100 => self.talk(stolen, Talk::Edit, choice)?,
                _ => self.use_files(stolen, Files::Withdraw, choice)?,
            }
            self.talk(stolen, Talk::Say, choice)?;
        }
        self.world.wait(WHILE)
    }

    fn roll_back(&mut self, device: Device, has_backup: bool) -> Result<()> {
        let kept =
            if has_backup { self.model.devices[device].posts_in_backup.clone() } else { Some(Default::default()) };
        let Some(posts) = kept else { return Ok(()) };
        self.close(device, true)?;
        if has_backup {
            self.world.restore(device)?;
            self.forget_files(device, "home");
        } else {
            let _ = std::fs::remove_file(self.folder(device).join("home/store.redb"));
            // Files without records go to the trash.
            self.model.devices[device].may_trash_mirror = true;
        }
        self.model.devices[device].accepts.clear();
        (self.model.devices[device].posts, self.model.devices[device].was_rolled_back) = (posts, true);
        Ok(())
    }
}
