//! Handlers for the requests that set rate limits, and that choose which offers are downloaded unasked.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rockpool_peer_core::downloads::DownloadRecord;
use rockpool_peer_core::{Command, EntryId, Manifest, Recipient, Root, TransferCommand};
use rockpool_proto::DeviceId;

use super::caller::Caller;
use super::mirror::Mirror;
use super::naming::find_recipient;
use super::open::OpenPool;
use super::view;
use crate::api::{AcceptedDevice, ApiError, ErrorCode, Reply, TransferSettingsView};
use crate::home::transfers::{AcceptRule, TransferSettings};

impl OpenPool {
    pub(super) fn transfer_settings_reply(&self) -> Reply {
        let accepted = self.accept_rules().into_iter().map(|(device, rule)| AcceptedDevice {
            device: view::device_view(self.peer(), device),
            to: rule.to,
            max_bytes: rule.max_bytes,
        });
        Reply::TransferSettings(TransferSettingsView { accepted: accepted.collect(), ..self.transfer_settings.view() })
    }

    pub(super) fn limit_rates(&mut self, upload: Option<u64>, download: Option<u64>) -> Result<Reply, ApiError> {
        let changed = self.transfer_settings.clone().with_rates(upload, download)?;
        self.change_transfer_settings(|it| *it = changed)?;
        self.apply_rate_limits();
        Ok(self.transfer_settings_reply())
    }

    pub(super) fn set_relaying(&mut self, is_enabled: bool) -> Result<Reply, ApiError> {
        self.change_transfer_settings(|it| it.refuses_to_relay = !is_enabled)?;
        self.apply_rate_limits();
        Ok(self.transfer_settings_reply())
    }

    /// Passes the rate limits and the choice about relaying to the peer.
    pub(super) fn apply_rate_limits(&mut self) {
        let TransferSettings { upload_bytes_per_second: upload, download_bytes_per_second: download, .. } =
            self.transfer_settings;
        self.submit(Command::Transfer(TransferCommand::LimitRates { upload, download }), Caller::nobody());
        let relaying = TransferCommand::SetRelaying(!self.transfer_settings.refuses_to_relay);
        self.submit(Command::Transfer(relaying), Caller::nobody());
    }

    pub(super) fn accept_offers(&mut self, from: &str, to: &Path, max_bytes: u64) -> Result<Reply, ApiError> {
        // Use `has_root`, because on WebAssembly `is_absolute` is false for every path.
        if !to.has_root() {
            return Err(ApiError::new(ErrorCode::Invalid, format!("{} is not absolute", to.display())));
        }
        let existing = self.accept_rules();
        let rule = |device: DeviceId| match existing.iter().find(|(it, _)| *it == device) {
            // The offers that still wait go to the new folder.
            Some((_, rule)) => AcceptRule { to: to.to_owned(), max_bytes, ..rule.clone() },
            None => super::accepting::skip_known_offers(
                self.peer(),
                device,
                AcceptRule {
                    pool_id: self.pool.to_string(),
                    device_id: device.to_string(),
                    to: to.to_owned(),
                    max_bytes,
                    handled_counter: 0,
                    handled: Default::default(),
                    known_devices: self
                        .peer()
                        .directory()
                        .member_of(device)
                        .map(|owner| owner.devices.iter().map(|it| it.key.device_id().to_string()).collect()),
                },
            ),
        };
        let rules: Vec<AcceptRule> = self.find_devices(from)?.into_iter().map(rule).collect();
        self.change_transfer_settings(|it| rules.into_iter().for_each(|rule| put_rule(it, rule)))?;
        Ok(self.transfer_settings_reply())
    }

    pub(super) fn stop_accepting(&mut self, from: &str) -> Result<Reply, ApiError> {
        // Match against the rules, since the device may have been revoked or its member may have left.
        let (peer, from) = (self.peer(), rockpool_text::trim(from));
        let (owner, name) =
            from.split_once('/').map_or((from, None), |(owner, name)| (owner, Some(rockpool_text::fold(name))));
        let is_owners = super::naming::author_filter(peer, Some(owner));
        let is_meant = move |device: DeviceId| {
            let is_named = |name: &String| *name == rockpool_text::fold(&view::device_view(peer, device).device);
            device.to_string().eq_ignore_ascii_case(from) || (is_owners(device) && name.as_ref().is_none_or(is_named))
        };
        let rules = Vec::from_iter(self.accept_rules().into_iter().filter(move |it| is_meant(it.0)).map(|it| it.1));
        if rules.is_empty() {
            return Err(ApiError::new(ErrorCode::NotFound, format!("offers from {from} are not being accepted")));
        }
        self.change_transfer_settings(|it| it.accept.retain(|rule| !rules.contains(rule)))?;
        Ok(self.transfer_settings_reply())
    }

    /// Lets the pool be mirrored into `folder`, because the driver calls [`Downloads::update_mirror`].
    ///
    /// [`Downloads::update_mirror`]: super::Downloads::update_mirror
    pub fn enable_mirror(&mut self, folder: PathBuf) -> Result<(), ApiError> {
        self.mirror = Some(Mirror::new(folder, self.home.mirror_limit(self.pool)?));
        Ok(())
    }

    /// Reports which offers have a subfolder in the mirror.
    #[doc(hidden)]
    pub fn set_mirror_folders(&mut self, roots: BTreeSet<Root>) {
        if let Some(mirror) = &mut self.mirror {
            mirror.on_disk = roots;
        }
    }

    /// Reports the files of each subfolder that are also in another, by number and size.
    #[doc(hidden)]
    pub fn set_mirror_shared_files(&mut self, files: BTreeMap<Root, Vec<(u64, u64)>>) {
        if let Some(mirror) = &mut self.mirror {
            mirror.shared = files;
        }
    }

    /// Returns whether the mirror needs an update although no offer is new.
    #[doc(hidden)]
    pub fn is_mirror_due(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.is_due(self.machine.time(), self.peer()))
    }

    /// Returns the manifests of the mirror's copies. The driver stores them, since a copy can outlast its record.
    #[doc(hidden)]
    pub fn mirror_manifests(&self) -> Option<&BTreeMap<Root, Arc<Manifest>>> {
        self.mirror.as_ref().map(|mirror| &mirror.manifests)
    }

    #[doc(hidden)]
    pub fn add_mirror_manifest(&mut self, manifest: Manifest) {
        if let Some(mirror) = &mut self.mirror {
            mirror.manifests.insert(manifest.root(), manifest.into());
        }
    }

    #[doc(hidden)]
    pub fn is_mirrored(&self, record: &DownloadRecord) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.contains(record))
    }

    /// Returns the newest entry that has offered `root` to the pool, open or not.
    #[doc(hidden)]
    pub fn last_offer_of(&self, root: Root) -> Option<EntryId> {
        let log = self.peer().log();
        log.offers_of(root).filter(|id| log.whisper_info(*id).is_none()).max_by_key(|id| log.place(*id))
    }

    /// Returns whether a mirror must keep nothing of an offer, not even in the trash.
    #[doc(hidden)]
    pub fn must_erase_copies_of(&self, offer: EntryId, root: Root) -> bool {
        self.peer().knows_departures() && super::mirror::is_erased(self.peer(), offer, root)
    }

    pub(super) fn handle_mirror_request(&mut self, disk_bytes: Option<u64>) -> Result<Reply, ApiError> {
        let Some(mirror) = &mut self.mirror else {
            self.home.mirror_limit(self.pool)?;
            let text = match cfg!(target_arch = "wasm32") {
                true => "a browser tab cannot keep files for the others. Use the rockpool program",
                false => "the mirror could not start when the pool was opened. Close the pool and open it again",
            };
            return Err(ApiError::new(ErrorCode::Invalid, text));
        };
        if let Some(limit) = disk_bytes.map(NonZeroU64::new) {
            self.home.save_mirror_limit(self.pool, limit)?;
            (mirror.limit, self.has_new_offers) = (limit, true);
        }
        Ok(Reply::Mirror(mirror.view()))
    }

    /// Returns this pool's rules.
    pub(super) fn accept_rules(&self) -> Vec<(DeviceId, AcceptRule)> {
        let rules = self.transfer_settings.accept.iter().filter(|rule| rule.pool_id == self.pool.to_string());
        rules.filter_map(|rule| Some((parse_device_id(&rule.device_id)?, rule.clone()))).collect()
    }

    /// Records a rule's progress. It applies to this run even if it cannot be stored.
    pub(super) fn update_accept_rule(&mut self, rule: AcceptRule) {
        put_rule(&mut self.transfer_settings, rule);
        if let Err(error) = self.home.save_transfer_settings(&self.transfer_settings) {
            tracing::warn!(%error, "cannot record which offers were accepted");
        }
    }

    /// Returns the other devices that `who` names.
    fn find_devices(&self, who: &str) -> Result<Vec<DeviceId>, ApiError> {
        let (peer, directory) = (self.peer(), self.peer().directory());
        let by_id = parse_device_id(who).filter(|device| directory.member_of(*device).is_some());
        let mut devices = match by_id.map_or_else(|| find_recipient(peer, who), |id| Ok(Recipient::Device(id)))? {
            Recipient::Device(device) => vec![device],
            Recipient::Person(account) => {
                let member = directory.members().filter(|member| member.account == account);
                member
                    .flat_map(|member| &member.devices)
                    .filter(|it| it.revoked_at_ms.is_none())
                    .map(|it| it.key.device_id())
                    .collect()
            }
        };
        devices.retain(|device| *device != peer.device_id());
        match devices.is_empty() {
            true => Err(ApiError::new(ErrorCode::NotFound, format!("{who} names no device besides this one"))),
            false => Ok(devices),
        }
    }

    fn change_transfer_settings(&mut self, change: impl FnOnce(&mut TransferSettings)) -> Result<(), ApiError> {
        let mut changed = self.transfer_settings.clone();
        change(&mut changed);
        self.home.save_transfer_settings(&changed)?;
        self.transfer_settings = changed;
        Ok(())
    }
}

fn put_rule(settings: &mut TransferSettings, rule: AcceptRule) {
    match settings.accept.iter_mut().find(|old| old.pool_id == rule.pool_id && old.device_id == rule.device_id) {
        Some(old) => *old = rule,
        None => settings.accept.push(rule),
    }
}

fn parse_device_id(text: &str) -> Option<DeviceId> {
    DeviceId::try_from(hex::decode(text).ok()?.as_slice()).ok()
}
