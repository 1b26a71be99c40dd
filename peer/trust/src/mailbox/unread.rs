//! Counts the messages that wait for a device, by the kinds in their headers.

use rockpool_proto::limits::UNREAD_COUNTED_MAX;
use rockpool_proto::meta::v1::{PoolUnread, WhisperTags};
use rockpool_proto::peer::v1::EntryKind;
use rockpool_proto::{DeviceId, Epoch};

use super::exchange::{PoolMailbox, entry_ref};
use super::store::{MailboxStore, Outcome};

/// The most bytes of whisper tags in one pool's count. Their authors choose them, and one reply covers all pools.
const TAGS_BYTES_MAX: usize = 32 * 1024;

impl<S: MailboxStore> PoolMailbox<'_, S> {
    /// Counts other accounts' messages that `reader` has not fetched, and lists the whispers for it to count.
    pub fn unread(mut self, reader: DeviceId) -> Outcome<PoolUnread, S> {
        let (ledger, mut unread, mut examined) = (self.ledger, PoolUnread::default(), 0);
        let mut tags_bytes = 0;
        let Some(person) = ledger.owner_of(reader) else { return Ok(unread) };
        for author in self.authors().into_iter().filter(|it| person.devices.iter().all(|key| key.device_id() != *it)) {
            let first = self.head(reader, author).saturating_add(1);
            let mut chain = self.chain(author);
            let is_complete = chain.scan(first.max(chain.range.bodies_from), |entry| {
                examined += 1;
                tags_bytes += entry.item.whisper_tags.len();
                if examined > UNREAD_COUNTED_MAX || tags_bytes > TAGS_BYTES_MAX {
                    return false;
                }
                match entry.header.kind() {
                    _ if !entry.has_content() || !ledger.may_read(reader, Epoch(entry.header.group_epoch)) => {}
                    EntryKind::Text | EntryKind::FileOffer => unread.messages += 1,
                    EntryKind::Whisper => unread.whispers.push(WhisperTags {
                        id: Some(entry_ref(author, entry.header.counter)),
                        tags: entry.item.whisper_tags,
                    }),
                    _ => {}
                }
                true
            })?;
            if !is_complete {
                unread.more = true;
                break;
            }
        }
        Ok(unread)
    }
}
