//! The records and parts under the production rules for parcels.

use std::collections::BTreeMap;

use bytes::Bytes;
use rockpool_peer_core::{CallError, ParcelCall, ParcelReply};
use rockpool_proto::DeviceId;
use rockpool_proto::internal::meta::v1::{ParcelPart, ParcelStatus, ParcelsReply};
use rockpool_trust::mailbox::parcels::{ParcelRules, Parcels, is_open_to, may_get, may_put};

/// One reply in this many is lost, after its call has taken effect.
const LOSS_PERIOD: u64 = 13;

#[derive(Default)]
pub(super) struct ParcelStore {
    pub(super) records: Parcels,
    parts: BTreeMap<(Bytes, u32), Bytes>,
    calls: u64,
    pub(super) quota_bytes: Option<u64>,
}

impl ParcelStore {
    pub(super) fn room(&self) -> u64 {
        let used = self.records.values().flat_map(|it| &it.content).map(|it| it.bytes).sum();
        self.quota_bytes.unwrap_or(u64::MAX).saturating_sub(used)
    }

    pub(super) fn damage_parts(&mut self) {
        self.parts.values_mut().for_each(|part| part.truncate(part.len() / 2));
    }

    pub(super) fn answer(
        &mut self,
        rules: &ParcelRules<'_>,
        caller: DeviceId,
        call: ParcelCall,
    ) -> Result<ParcelReply, CallError> {
        let reply = match call {
            ParcelCall::Exchange(_) if !is_open_to(rules.ledger, caller) => {
                ParcelReply::Exchange(ParcelsReply { status: ParcelStatus::Off.into(), ..Default::default() })
            }
            ParcelCall::Exchange(request) => ParcelReply::Exchange(
                rules.exchange(&mut self.records, caller, &request).expect("the request is honest"),
            ),
            ParcelCall::Put(part) if self.records.get(&part.id).is_some_and(|it| may_put(it, caller, &part)) => {
                self.parts.insert((part.upload_id.clone(), part.index), part.data.clone());
                ParcelReply::Part(part)
            }
            ParcelCall::Get(part) if self.records.get(&part.id).is_some_and(|it| may_get(it, caller, &part)) => {
                let data =
                    self.parts.get(&(part.upload_id.clone(), part.index)).expect("a complete upload has all its parts");
                ParcelReply::Part(ParcelPart { data: data.clone(), ..part })
            }
            _ => return Err(CallError::Refused("there is no such part".into())),
        };
        self.calls += 1;
        if self.calls.is_multiple_of(LOSS_PERIOD) { Err(CallError::Unavailable) } else { Ok(reply) }
    }
}
