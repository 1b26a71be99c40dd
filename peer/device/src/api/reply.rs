//! What a request returns.

use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::Request;
use super::{
    BoardView, ContentsView, DeletionSummary, DownloadView, FilePage, HeldFile, ListedDownload, MapView, MemberView,
    MessageView, MirrorView, ModerationView, OfferView, PastOffer, PrivacySettings, ProposalView, ReceiptView,
    StatusView, StoredMessageView, Thumbnail, TransferSettingsView, UploadView, WhisperThread,
};

/// The result of a successful [`Request`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The request succeeded and returns no value.
    Done,
    Status(StatusView),
    People(Vec<MemberView>),
    Proposal(ProposalView),
    /// Proposals, the oldest first.
    Proposals(Vec<ProposalView>),
    /// The reply to [`Request::Say`].
    Message(MessageView),
    History(Vec<MessageView>),
    Receipts(Vec<ReceiptView>),
    /// The number of this device's messages that no other device has. 0 if there is nobody else to get them.
    Undelivered(usize),
    /// Whether an exchange with the mailbox is under way.
    MailboxBusy(bool),
    Privacy(PrivacySettings),
    /// The reply to [`Request::Search`].
    Found {
        /// The matches in this batch, newest first.
        messages: Vec<MessageView>,
        /// The cursor for the next request, or `None` at the end of the history.
        before: Option<String>,
    },
    WhisperThreads(Vec<WhisperThread>),
    Moderation(ModerationView),
    Thumbnails(Vec<Thumbnail>),
    Offers(Vec<OfferView>),
    Contents(ContentsView),
    Kept(StoredMessageView),
    Board(BoardView),
    /// The reply to [`Request::Send`].
    Offered(OfferView),
    Downloads(Vec<ListedDownload>),
    /// The reply to [`Request::DeleteDownload`].
    Deleted(DeletionSummary),
    /// The offer ids of the prioritized downloads.
    Preferred(Vec<String>),
    Held(Vec<HeldFile>),
    Files(FilePage),
    PastOffers(Vec<PastOffer>),
    Uploads(Vec<UploadView>),
    TransferSettings(TransferSettingsView),
    Mirror(MirrorView),
    Map(MapView),
    /// The reply to [`Request::Get`].
    Downloaded(DownloadView),
}
