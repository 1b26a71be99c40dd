//! Tests of log synchronization.

use rockpool_proto::{AccountId, PoolId};

use super::*;
use crate::common::record::EmptyView;
use crate::entry::Body;
use crate::roster::{Member, MemberDevice, MembershipStatus, Role};
use rockpool_trust::identity::DeviceKeys;

/// Entries that arrive faster than they are written would pile up in memory.
#[test]
fn requests_no_entries_while_disk_is_behind() {
    let (keys, other) = (DeviceKeys::from_secret(&[1; 32]), DeviceKeys::from_secret(&[2; 32]));
    let device = MemberDevice {
        key: other.public().clone(),
        name: String::new(),
        device_type: Default::default(),
        exchange_key: None,
        revoked_at_ms: None,
        suspended: false,
    };
    let mut directory = Directory::default();
    directory.put(Member {
        account: AccountId([2; 16]),
        login_name: String::new(),
        display_name: String::new(),
        standing: MembershipStatus::Member(Role::Member),
        since_change: 0,
        reads_from_ms: 0,
        retention: None,
        devices: vec![device],
    });
    let mut log = MessageLog::open(PoolId([1; 16]), keys.device_id(), Arc::new(EmptyView), &directory, 0);
    while !log.is_disk_behind() {
        log.append(&keys, &directory, 0, Body::Text("on its way to the disk".into()));
        log.take_batch();
    }
    let (now, other, mut log_sync) = (Time::default(), other.device_id(), LogSync::default());
    let asks = |log_sync: &mut LogSync| {
        let frames: Vec<_> = std::iter::from_fn(|| log_sync.poll_frame()).collect();
        frames.iter().any(|(_, frame)| matches!(frame, Frame::EntriesRequest { .. }))
    };
    log_sync.link_up(now, other, &log);
    log_sync.handle_chain_heads(now, other, vec![(other, 9)], &log, &directory);
    assert!(!asks(&mut log_sync));
    log.handle_written(1);
    log_sync.request_missing(now, &log);
    assert!(asks(&mut log_sync));
}
