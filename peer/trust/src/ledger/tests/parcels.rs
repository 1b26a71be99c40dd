//! The cluster's rules for parcels, on a whisper from person 1 to person 2.

use bytes::Bytes;
use rockpool_proto::internal::meta::v1::{
    Parcel, ParcelContent, ParcelPart, ParcelStatus, ParcelUpload, ParcelWant, ParcelsReply, ParcelsRequest,
};
use rockpool_proto::limits::{MAILBOX_LIFE_MS, PARCELS_PER_POOL_MAX};
use rockpool_proto::peer::v1::EntryRef;

use super::*;
use crate::mailbox::parcels::{ParcelRules, Parcels, files_id, may_get, may_put};

const TOKEN: &str = "token";

fn device_id(who: u8) -> Bytes {
    device(who).device_id().0.to_vec().into()
}

fn want(token: &str) -> ParcelsRequest {
    let (token, offer) = (token.to_owned().into(), Some(EntryRef { device_id: device_id(1), counter: 1 }));
    ParcelsRequest { wants: vec![ParcelWant { token, offer, device_ids: vec![device_id(2)] }], ..Default::default() }
}

struct Mailbox {
    pool: Pool,
    parcels: Parcels,
}

impl Mailbox {
    fn new() -> Mailbox {
        let mut pool = Pool::with_members(3);
        for action in [Action::set_mailbox(true), Action::set_mailbox_files(true), rekey_action(&[])] {
            pool.submit_action(1, action).unwrap();
        }
        Mailbox { pool, parcels: Parcels::new() }
    }

    fn exchange(&mut self, who: u8, request: &ParcelsRequest) -> ParcelsReply {
        let (ledger, now_ms) = (&self.pool.ledger, self.pool.now_ms);
        let rules =
            ParcelRules { ledger, now_ms, arrival_ms: now_ms, keep_ms: None, account_room: 100, cluster_room: 100 };
        rules.exchange(&mut self.parcels, device(who).device_id(), request).unwrap()
    }

    /// Returns whether the upload is the caller's afterwards.
    fn upload(&mut self, who: u8, token: &'static str, is_complete: bool) -> bool {
        let (upload_id, epoch) = (vec![who; 16].into(), self.pool.ledger.last_rekey().epoch.0);
        let content = Some(ParcelContent { upload_id, epoch, bytes: 100, is_complete, ..Default::default() });
        let upload = Some(ParcelUpload { id: self.parcel().id.clone(), token: token.into(), content });
        self.exchange(who, &ParcelsRequest { upload, ..Default::default() });
        self.parcel().content.as_ref().is_some_and(|it| it.uploader_device_id == device_id(who))
    }

    fn parcel(&self) -> &Parcel {
        &self.parcels[&files_id(TOKEN.as_bytes())[..]]
    }
}

#[test]
fn a_third_member_neither_sees_nor_touches_a_whispers_parcel() {
    let mut mailbox = Mailbox::new();
    let before = mailbox.exchange(3, &ParcelsRequest::default());
    mailbox.exchange(1, &want(TOKEN));
    assert!(!mailbox.upload(3, "a guess", false) && mailbox.upload(1, TOKEN, false));
    let part = |index, bytes| ParcelPart {
        upload_id: vec![1; 16].into(),
        index,
        data: vec![0; bytes].into(),
        ..Default::default()
    };
    let puts = [(1, part(0, 132)), (1, part(0, 133)), (1, part(1, 1)), (3, part(0, 1))];
    assert_eq!(
        puts.map(|(who, it)| may_put(mailbox.parcel(), device(who).device_id(), &it)),
        [true, false, false, false]
    );
    assert!(mailbox.upload(1, TOKEN, true));
    let (ended_ids, discarded_upload_ids) = (vec![mailbox.parcel().id.clone()], vec![part(0, 0).upload_id]);
    assert_eq!(mailbox.exchange(3, &ParcelsRequest { ended_ids, discarded_upload_ids, ..Default::default() }), before);
    assert_eq!([2, 3].map(|who| may_get(mailbox.parcel(), device(who).device_id(), &part(0, 0))), [true, false]);
}

#[test]
fn a_stalled_upload_is_taken_over_but_not_under_a_key_that_a_former_member_knows() {
    let mut mailbox = Mailbox::new();
    mailbox.exchange(2, &want(TOKEN));
    assert!(mailbox.upload(1, TOKEN, false) && !mailbox.upload(3, TOKEN, false));
    mailbox.pool.now_ms += 600_000;
    assert!(mailbox.upload(3, TOKEN, false));
    mailbox.pool.submit_action(1, remove_action(3)).unwrap();
    mailbox.pool.now_ms += 600_000;
    assert!(!mailbox.upload(1, TOKEN, false));
}

#[test]
fn parcels_go_with_their_reader_their_setting_and_their_time() {
    for action in
        [Some(remove_action(2)), Some(Action::set_mailbox_files(false)), Some(Action::set_mailbox(false)), None]
    {
        let mut mailbox = Mailbox::new();
        assert_eq!(mailbox.exchange(1, &want(TOKEN)).parcels.len(), 1);
        match action {
            Some(action) => drop(mailbox.pool.submit_action(1, action).unwrap()),
            None => mailbox.pool.now_ms += MAILBOX_LIFE_MS,
        }
        mailbox.exchange(1, &ParcelsRequest::default());
        assert!(mailbox.parcels.is_empty());
    }
}

#[test]
fn one_account_leaves_records_for_others() {
    let mut mailbox = Mailbox::new();
    for call in 0..PARCELS_PER_POOL_MAX / 32 {
        let wants = (0..16).flat_map(|n| want(&format!("{call} {n}")).wants).collect();
        assert_eq!(
            mailbox.exchange(1, &ParcelsRequest { wants, ..Default::default() }).status(),
            ParcelStatus::Unspecified
        );
    }
    assert_eq!(
        [1, 2].map(|who| mailbox.exchange(who, &want(TOKEN)).status()),
        [ParcelStatus::TooMany, ParcelStatus::Unspecified]
    );
}
