//! What people have done, and what each device has been seen to hold. It shares no logic with the product.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_device::api::{MessageView, MirrorView, OfferView};

use crate::disk::{Content, Tree};
use crate::history::SLOTS;
use crate::world::{Device, NAMES, Person};

#[derive(Default)]
pub(crate) struct Model {
    pub(crate) people: [Account; NAMES.len()],
    pub(crate) devices: Vec<Holder>,
    /// A message's text begins with its position here.
    pub(crate) posts: Vec<Post>,
    /// The device that wrote each content.
    pub(crate) writers: Vec<Device>,
    pub(crate) has_had_retention: bool,
    pub(crate) has_mailbox: bool,
    pub(crate) may_have_checkpoints: bool,
    /// The sender and name of each offer that was withdrawn, and the device that did so.
    pub(crate) withdrawals: Vec<(Device, String, Device)>,
    /// The mailbox may have damaged the files of the posts before this one, and nobody may have noticed.
    pub(crate) first_undamaged_post: usize,
}

#[derive(Default)]
pub(crate) struct Account {
    pub(crate) slots: [Option<Device>; SLOTS],
    pub(crate) has_blocked: bool,
    pub(crate) has_left: bool,
    /// Whether a device has signed this person's removal, which the cluster may not know yet.
    pub(crate) is_being_removed: bool,
    pub(crate) is_deleted: bool,
    pub(crate) is_suspended: bool,
    /// Whether any device of the account may rightly be marked.
    pub(crate) was_ever_out: bool,
}

/// A message or an offer.
#[derive(Clone, Default)]
pub(crate) struct Post {
    pub(crate) device: Device,
    /// The recipient of a whisper.
    pub(crate) to: Option<Person>,
    pub(crate) files: Option<Files>,
    /// The earliest date that it may have; 0 if its author had no way to know the day.
    pub(crate) at_ms: u64,
    /// Whether a person has asked to retract or withdraw it.
    pub(crate) is_ended: bool,
    /// Whether that was anybody but a thief.
    pub(crate) is_rightly_ended: bool,
    /// The devices that its author knew to be shut out.
    pub(crate) hidden_from: BTreeSet<Device>,
    /// Whether its device was revoked already.
    pub(crate) is_forged: bool,
    /// The devices that have written it, or anything that changes it.
    pub(crate) touched_by: BTreeSet<Device>,
    /// The devices that the mailbox owed it to when its own showed it as held there, until that is switched off.
    pub(crate) mailed_to: BTreeSet<Device>,
    /// The people to whom it was ever shown.
    pub(crate) shown_to: BTreeSet<Person>,
}

#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) name: &'static str,
    pub(crate) tree: Tree,
    /// Unknown if the sender got no answer, and for the versions of a followed offer.
    pub(crate) id: Option<String>,
    pub(crate) is_followed: bool,
    /// Whether following has made it, or had made an equal one when it was sent.
    pub(crate) is_from_following: bool,
    /// The file name that the sender has left out.
    pub(crate) excluded: Option<&'static str>,
}

#[derive(Default)]
pub(crate) struct Holder {
    /// Known once it has opened the pool.
    pub(crate) id: String,
    pub(crate) person: Person,
    pub(crate) is_revoked: bool,
    /// Whether the pool's ledger lists it: it has joined the pool, or written there.
    pub(crate) is_admitted: bool,
    /// When it had the pool open first and last.
    pub(crate) open_ms: Option<(u64, u64)>,
    pub(crate) was_rolled_back: bool,
    /// Whether it may show what it has failed to store.
    pub(crate) is_full: bool,
    pub(crate) clock_ahead_ms: i64,
    /// The latest time that it may have believed.
    pub(crate) latest_ms: u64,
    pub(crate) has_had_slow_clock: bool,
    /// Whether it may have held posts while nobody looked, or without showing them.
    pub(crate) has_unseen_posts: bool,
    pub(crate) may_trash_mirror: bool,
    /// Whether its user has chosen a limit that old copies must give way to, also in the trash.
    pub(crate) has_small_mirror: bool,
    pub(crate) posts: BTreeSet<usize>,
    /// Its offers that it was seen to have expired. It serves them no more, even if they return once retention ends.
    pub(crate) expired_offers: BTreeSet<usize>,
    /// All that its mirror has ever held.
    pub(crate) mirrored: BTreeSet<Content>,
    /// The devices whose offers it has to download, each from some post on.
    pub(crate) accepts: BTreeMap<Device, usize>,
    /// All that has ever been in its user's folders.
    pub(crate) received: BTreeSet<Content>,
    pub(crate) posts_in_backup: Option<BTreeSet<usize>>,
    pub(crate) files: Tree,
}

/// What an open device shows.
pub(crate) struct Sight {
    pub(crate) messages: Vec<MessageView>,
    pub(crate) offers: Vec<OfferView>,
    pub(crate) blocked: Vec<String>,
    pub(crate) mirror: MirrorView,
    pub(crate) files: Tree,
}

impl Model {
    pub(crate) fn is_out(&self, device: Device) -> bool {
        let account = &self.people[self.devices[device].person];
        self.devices[device].is_revoked || account.has_left || account.is_deleted || account.is_suspended
    }

    pub(crate) fn author(&self, post: &Post) -> Person {
        self.devices[post.device].person
    }

    pub(crate) fn may_read(&self, device: Device, post: &Post) -> bool {
        let reader = self.devices[device].person;
        !post.hidden_from.contains(&device) && post.to.is_none_or(|to| reader == to || reader == self.author(post))
    }

    /// Returns the posts that an offer may be.
    pub(crate) fn posts_of(&self, offer: &OfferView) -> Vec<usize> {
        let is_it = |post: &Post, files: &Files| {
            self.devices[post.device].id == offer.from.device_id
                && post.to.map(|to| NAMES[to]) == offer.whispered_to.as_deref()
                && files.id.as_ref().map_or(files.name == offer.name, |id| *id == offer.id)
        };
        self.offers().filter(|(_, post, files)| is_it(post, files)).map(|(number, ..)| number).collect()
    }

    pub(crate) fn offers(&self) -> impl Iterator<Item = (usize, &Post, &Files)> {
        self.posts.iter().enumerate().filter_map(|(number, post)| Some((number, post, post.files.as_ref()?)))
    }

    pub(crate) fn offers_with(&self, content: Content) -> impl Iterator<Item = (usize, &Post, &Files)> {
        self.offers().filter(move |(.., files)| files.tree.values().any(|it| *it == content))
    }

    /// Returns what the same device has sent later from the same path to the same people.
    pub(crate) fn later_versions(&self, number: usize) -> impl Iterator<Item = (usize, &Post, &Files)> {
        let key = |post: &Post| (post.device, post.to, post.files.as_ref().map(|files| files.name));
        self.offers().filter(move |(later, post, _)| *later > number && key(post) == key(&self.posts[number]))
    }

    /// Lets the devices that are admitted again read what was written meanwhile.
    pub(crate) fn readmit(&mut self) {
        let out = Vec::from_iter((0..self.devices.len()).map(|device| self.is_out(device)));
        self.posts.iter_mut().for_each(|post| post.hidden_from.retain(|device| out[*device]));
    }
}

/// Returns the post that a message is; `None` if it is retracted.
pub(crate) fn post_of(message: &MessageView) -> Option<usize> {
    message.text.split(' ').next()?.parse().ok()
}
