//! Tests of the download manager: scripts act as its peer and its disk, and check its outputs in order.

use std::collections::VecDeque;
use std::sync::Arc;

use rockpool_proto::DeviceId;

use super::*;
use crate::transfer::{GroupRange, GroupSet, ItemProgress};
use crate::{
    Command, DownloadFailure, DownloadId, DownloadJournal, EntryId, FileCommand, Input, Item, ItemKind, Manifest, Now,
    Root, StoreRange, Ticket, Time,
};

const TRANSFER: DownloadId = DownloadId(1);
const FILE_BYTES: u64 = 1 << 20;
/// The bytes of file 0 that [`journal`] lists.
const JOURNALED_BYTES: u64 = 16 << 10;

fn manifest() -> Arc<Manifest> {
    let kind = ItemKind::File { size_bytes: FILE_BYTES, root: Root([1; 32]), zero_bytes: 0, mode: 0o644 };
    Arc::new(Manifest::new(["a", "b"].map(|name| Item { path: vec![name.into()], kind }).to_vec()).unwrap())
}

fn root() -> Root {
    manifest().root()
}

fn offer() -> Offer {
    let id = EntryId { device: DeviceId([2; 16]), counter: 1 };
    Offer { id, root: root(), name: "files".into(), size_bytes: 2 * FILE_BYTES, whispered: false, is_own: false }
}

fn folder(folder: &str) -> Destination {
    Destination { folder: folder.into(), ..Destination::default() }
}

fn journal() -> DownloadJournal {
    let mut groups = GroupSet::new();
    groups.insert(GroupRange { first: 0, count: 1 });
    DownloadJournal { manifest_root: root(), items: [(0, ItemProgress::Partial(groups))].into() }
}

fn stored(state: RecordState) -> DownloadRecord {
    let journal = (state != RecordState::Finished).then(journal);
    DownloadRecord { destination: folder("/to"), state, manifest: Some(manifest()), journal, ..Default::default() }
}

/// A manager whose outputs are collected as lines, and whose operations are answered oldest first.
struct Script {
    manager: DownloadManager<&'static str>,
    tokens: VecDeque<Token>,
    last_request: u64,
}

impl Script {
    fn new(record: Option<DownloadRecord>) -> Script {
        let manager = DownloadManager::new(record.map(|record| (root(), record)));
        Script { manager, tokens: VecDeque::new(), last_request: 0 }
    }

    /// Starts a new download for request 1, and answers its operations until file data may arrive.
    fn transferring() -> Script {
        let mut script = Script::new(None);
        assert_eq!(script.get(folder("/to")), ["save Open 0"]);
        assert!(script.listed().is_empty(), "a download is listed once it is stored");
        assert_eq!(script.done(Outcome::Done), ["get 0"]);
        assert!(script.done(Outcome::Started(TRANSFER)).is_empty());
        assert_eq!(script.prepare(TRANSFER), ["Place"]);
        assert_eq!(script.done(Outcome::Placed(None)), ["Audit { create_folder: true }"]);
        assert_eq!(script.done(Outcome::Audited(vec![FileState::Missing; 2])), ["save Open 0"]);
        assert_eq!(script.done(Outcome::Done), ["Allocate"]);
        assert_eq!(script.done(Outcome::Allocated(Vec::new())), ["prepared"]);
        script
    }

    fn input(&mut self, input: ManagerInput<&'static str>) -> Vec<String> {
        self.manager.handle_input(Now { time: Time(0), wall_ms: 0 }, input);
        let outputs: Vec<_> = std::iter::from_fn(|| self.manager.poll_output()).collect();
        outputs.into_iter().filter_map(|output| self.describe(output)).collect()
    }

    fn describe(&mut self, output: ManagerOutput<&'static str>) -> Option<String> {
        let (token, line) = match output {
            ManagerOutput::Command(token, Command::Get { journal, .. }) => {
                (token, format!("get {}", journal.map_or(0, |journal| journal.items.len())))
            }
            ManagerOutput::Command(token, Command::Unseed(_)) => (token, "unseed".into()),
            ManagerOutput::Command(token, command) => (token, format!("{command:?}").replace("DownloadId", "")),
            ManagerOutput::Peer(Input::DownloadPrepared(..)) => (None, "prepared".into()),
            ManagerOutput::Peer(_) => (None, "stored".into()),
            ManagerOutput::Disk(DiskAction::Write { .. }) => (None, "write".into()),
            ManagerOutput::Disk(DiskAction::Finish { .. }) => (None, "finish".into()),
            ManagerOutput::Disk(DiskAction::Save { token, record, sync_files }) => {
                let verb = if sync_files { "sync and save" } else { "save" };
                (Some(token), format!("{verb} {:?} {}", record.state, record.journaled_bytes()))
            }
            ManagerOutput::Disk(DiskAction::Forget(token)) => (Some(token), "forget".into()),
            ManagerOutput::Disk(DiskAction::Files { token, job, .. }) => (Some(token), format!("{job:?}")),
            ManagerOutput::Disk(DiskAction::Close(_)) => (None, "close".into()),
            ManagerOutput::Answer(RequestId(id), answer) => (
                None,
                match answer {
                    Ok(Answer::Downloaded { .. }) => format!("{id}: downloaded"),
                    Ok(Answer::Manifest { unfinished, .. }) => {
                        format!("{id}: manifest, begun {}", unfinished.is_some())
                    }
                    Ok(answer) => format!("{id}: {answer:?}"),
                    Err(RequestError::OptionsDiffer(_)) => format!("{id}: OptionsDiffer"),
                    Err(error) => format!("{id}: {error:?}"),
                },
            ),
            ManagerOutput::Ended(_) => return None,
        };
        self.tokens.extend(token);
        Some(line)
    }

    fn request(&mut self, request: Request) -> Vec<String> {
        self.last_request += 1;
        self.input(ManagerInput::Request(RequestId(self.last_request), request))
    }

    fn get(&mut self, destination: Destination) -> Vec<String> {
        self.request(Request::Get { offer: offer(), destination })
    }

    fn cancel(&mut self, discard: bool) -> Vec<String> {
        self.request(Request::Cancel { prefix: root().to_string()[..6].to_uppercase(), discard })
    }

    fn prepare(&mut self, download: DownloadId) -> Vec<String> {
        self.input(ManagerInput::Files(FileCommand::Prepare { download, manifest: manifest() }))
    }

    fn checkpoint(&mut self) -> Vec<String> {
        self.input(ManagerInput::Files(FileCommand::Checkpoint(TRANSFER, journal())))
    }

    fn done(&mut self, outcome: Outcome) -> Vec<String> {
        let token = self.tokens.pop_front().expect("an operation is in flight");
        self.input(ManagerInput::Done(token, Ok(outcome)))
    }

    fn fail(&mut self) -> Vec<String> {
        let token = self.tokens.pop_front().expect("an operation is in flight");
        self.input(ManagerInput::Done(token, Err("broken")))
    }

    fn listed(&self) -> Vec<(Status, u64)> {
        self.manager.list(None, |_| 1).iter().map(|row| (row.status, row.done_bytes)).collect()
    }
}

#[test]
fn get_is_answered_only_after_files_and_record_are_durable() {
    let mut script = Script::transferring();
    assert_eq!(script.input(ManagerInput::Files(FileCommand::Complete(TRANSFER))), ["Complete"]);
    assert!(script.get(folder("/to")).is_empty(), "a second request joins");
    assert_eq!(script.done(Outcome::Completed(Default::default())), ["save Finished 0"]);
    assert_eq!(script.listed(), [(Status::Running, 0)]);
    assert_eq!(script.done(Outcome::Done), ["1: downloaded", "2: downloaded", "close"]);
    assert_eq!(script.listed(), [(Status::Finished, 2 * FILE_BYTES)]);
}

#[test]
fn get_into_another_folder_waits_while_the_finished_record_is_saved() {
    let mut script = Script::transferring();
    script.input(ManagerInput::Files(FileCommand::Complete(TRANSFER)));
    script.done(Outcome::Completed(Default::default()));
    assert!(script.get(folder("/other")).is_empty());
    let next = script.done(Outcome::Done);
    assert!(next[0] == "1: downloaded" && !next.iter().any(|it| it.starts_with("2:")), "{next:?}");
    assert_eq!(script.manager.record(root()).unwrap().destination, folder("/other"));
}

#[test]
fn download_is_not_finished_if_its_record_cannot_be_saved() {
    let mut script = Script::transferring();
    script.input(ManagerInput::Files(FileCommand::Complete(TRANSFER)));
    script.done(Outcome::Completed(Default::default()));
    assert_eq!(script.fail(), ["save Open 2097152"]);
    assert_eq!(script.fail(), ["1: Driver(\"broken\")", "close"]);
    assert_eq!(script.listed(), [(Status::Failed, 2 * FILE_BYTES)]);
}

#[test]
fn journal_of_a_lost_partial_file_is_replaced_before_the_file_is_recreated() {
    let mut script = Script::new(Some(stored(RecordState::Open)));
    assert_eq!(script.input(ManagerInput::Resume(offer())), ["save Open 16384"]);
    assert_eq!(script.done(Outcome::Done), ["Audit { create_folder: false }"]);
    assert_eq!(script.done(Outcome::Audited(vec![FileState::Missing; 2])), ["get 0"]);
    script.done(Outcome::Started(TRANSFER));
    assert_eq!(script.prepare(TRANSFER), ["save Open 0"]);
    assert_eq!(script.done(Outcome::Done), ["Allocate"]);
}

#[test]
fn resuming_skips_a_missing_folder_unless_a_request_joins() {
    let mut script = Script::new(Some(stored(RecordState::Open)));
    for is_requested in [false, true] {
        assert_eq!(script.manager.interrupted().collect::<Vec<_>>(), [root()]);
        script.input(ManagerInput::Resume(offer()));
        script.done(Outcome::Done);
        if is_requested {
            script.get(folder("/to"));
        }
        let expected = is_requested.then_some("Audit { create_folder: true }");
        assert_eq!(script.done(Outcome::FolderMissing), expected.as_slice());
    }
}

#[test]
fn existing_files_are_skipped_and_never_deleted() {
    let mut script = Script::new(None);
    script.get(folder("/to"));
    script.done(Outcome::Done);
    script.done(Outcome::Started(TRANSFER));
    script.prepare(TRANSFER);
    script.done(Outcome::Placed(None));
    let found = Outcome::Audited(vec![FileState::Missing, FileState::Complete]);
    assert_eq!(script.done(found), ["save Open 1048576", "Cancel((1))", "get 1"]);
    assert!(script.input(ManagerInput::Failed(TRANSFER, DownloadFailure::Cancelled)).is_empty());
    let placement = &script.manager.record(root()).unwrap().placement;
    assert_eq!([placement.may_delete(0), placement.may_delete(1)], [true, false]);
    assert!(!Placement::default().may_delete(0), "files of unknown origin are spared");
}

#[test]
fn stop_keeps_a_checkpoint_in_flight_and_get_resumes() {
    let mut script = Script::transferring();
    assert_eq!(script.cancel(false), ["Pause((1))"]);
    assert_eq!(script.checkpoint(), ["sync and save Open 16384"]);
    assert_eq!(script.done(Outcome::Done), ["sync and save Stopped 16384", "1: Stopped", "2: Done"]);
    script.done(Outcome::Done);
    script.done(Outcome::Done);
    assert_eq!(script.listed(), [(Status::Stopped, JOURNALED_BYTES)]);
    assert_eq!(script.get(folder("/to")), ["Resume((1))", "save Open 16384"]);
}

#[test]
fn failed_sync_drops_the_journal_but_not_the_state() {
    let mut script = Script::transferring();
    script.checkpoint();
    assert_eq!(script.fail(), ["save Open 0"]);
    assert_eq!(script.listed(), [(Status::Running, 0)]);
}

#[test]
fn stop_does_not_wait_for_an_audit() {
    let mut script = Script::new(Some(stored(RecordState::Stopped)));
    script.get(folder("/to"));
    script.done(Outcome::Done);
    assert_eq!(script.cancel(false), ["save Stopped 16384", "1: Stopped", "2: Done"]);
    assert_eq!(script.done(Outcome::Audited(vec![FileState::Partial; 2])), ["close"]);
    assert_eq!(script.cancel(false), ["3: NotRunning"]);
}

#[test]
fn refused_pause_leaves_the_transfer_running() {
    let mut script = Script::transferring();
    script.cancel(false);
    assert_eq!(script.fail(), ["Resume((1))", "2: Driver(\"broken\")"]);
    assert_eq!(script.listed(), [(Status::Running, 0)]);
}

#[test]
fn discard_waits_for_writes_and_a_later_get_starts_afresh() {
    let mut script = Script::transferring();
    let range = StoreRange { download: TRANSFER, pieces: Vec::new() };
    assert_eq!(script.input(ManagerInput::Files(FileCommand::Store(Ticket(1), range))), ["write"]);
    assert_eq!(script.cancel(true), ["Cancel((1))", "1: Discarded"]);
    assert!(script.get(folder("/to")).is_empty());
    assert_eq!(script.input(ManagerInput::Written(root(), Ticket(1), Ok(()))), ["stored", "RemovePartial"]);
    assert_eq!(script.done(Outcome::Done), ["forget"]);
    assert_eq!(script.done(Outcome::Done), ["2: Done", "close", "save Open 0"]);
    assert!(script.manager.record(root()).unwrap().manifest.is_none());
}

#[test]
fn discard_spares_finished_downloads_and_those_out_of_reach() {
    assert_eq!(Script::new(Some(stored(RecordState::Finished))).cancel(true), ["1: NotBegun"]);
    let mut script = Script::new(Some(stored(RecordState::Stopped)));
    assert_eq!(script.cancel(true), ["RemovePartial"]);
    assert_eq!(script.done(Outcome::FolderMissing), ["1: FolderMissing(\"/to\")"]);
    assert_eq!(script.listed(), [(Status::Stopped, JOURNALED_BYTES)]);
}

#[test]
fn delete_stops_seeding_and_removes_files_before_the_record() {
    let mut script = Script::new(Some(stored(RecordState::Finished)));
    assert_eq!(script.request(Request::Delete(root())), ["unseed", "Delete"]);
    assert!(script.request(Request::Delete(root())).is_empty());
    assert_eq!(script.done(Outcome::Deleted { removed: 1, spared: 1 }), ["forget"]);
    assert_eq!(script.done(Outcome::Done), ["1: Deleted { removed: 1, spared: 1 }", "2: NotBegun"]);
    assert!(script.listed().is_empty());
}

#[test]
fn get_refuses_own_offers_another_folder_and_wider_options() {
    let (mut script, hidden) = (Script::transferring(), Destination { hidden: true, ..folder("/to") });
    let own = Request::Get { offer: Offer { is_own: true, ..offer() }, destination: folder("/to") };
    assert_eq!(script.request(own), ["2: OwnOffer"]);
    assert_eq!(script.get(folder("/other")), ["3: OtherFolder(\"/to\")"]);
    assert_eq!(script.get(hidden.clone()), ["4: OptionsDiffer"]);
    assert_eq!(Script::new(Some(stored(RecordState::Stopped))).get(hidden), ["1: OptionsDiffer"]);
}

#[test]
fn finished_download_keeps_its_options_unless_wider_ones_are_asked_for() {
    let (hidden, executable) =
        (Destination { hidden: true, ..folder("/to") }, Destination { executable: true, ..folder("/to") });
    for (asked, used) in [(folder("/to"), hidden.clone()), (executable.clone(), executable)] {
        let mut script =
            Script::new(Some(DownloadRecord { destination: hidden.clone(), ..stored(RecordState::Finished) }));
        assert_eq!(script.get(asked), ["save Open 2097152"]);
        assert_eq!(script.manager.record(root()).unwrap().destination, used);
    }
}

#[test]
fn paused_download_starts_over_in_another_folder() {
    let mut script = Script::transferring();
    script.cancel(false);
    script.done(Outcome::Done);
    assert_eq!(script.get(folder("/other")), ["Cancel((1))", "close", "save Open 0"]);
    assert_eq!(script.manager.record(root()).unwrap().destination, folder("/other"));
}

#[test]
fn disk_failure_keeps_progress_and_withdrawal_removes_it() {
    let mut script = Script::transferring();
    script.checkpoint();
    script.done(Outcome::Done);
    assert_eq!(
        script.input(ManagerInput::Failed(TRANSFER, DownloadFailure::Disk("full".into()))),
        ["save Stopped 16384"]
    );
    assert_eq!(script.done(Outcome::Done), ["1: Failed(Disk(\"full\"))", "close"]);
    assert_eq!(script.listed(), [(Status::Failed, JOURNALED_BYTES)]);
    assert!(script.input(ManagerInput::OpenOffers([root()].into())).is_empty());
    assert_eq!(script.input(ManagerInput::OpenOffers([].into())), ["RemovePartial"]);
    assert_eq!(script.done(Outcome::Done), ["save Gone 0"]);
}

#[test]
fn manifest_requests_share_one_transfer_that_never_touches_the_disk() {
    let (mut script, request) = (Script::new(None), Request::Manifest { offer: offer(), local: None });
    assert_eq!(script.request(request.clone()), ["get 0"]);
    assert!(script.request(request.clone()).is_empty());
    script.done(Outcome::Started(TRANSFER));
    assert_eq!(script.prepare(TRANSFER), ["Cancel((1))", "1: manifest, begun false", "2: manifest, begun false"]);
    assert!(script.listed().is_empty());

    script.request(request.clone());
    assert_eq!(script.input(ManagerInput::Abandoned(RequestId(3))), ["3: Abandoned"]);
    assert_eq!(script.done(Outcome::Started(DownloadId(2))), ["Cancel((2))"]);
    assert_eq!(Script::new(Some(stored(RecordState::Stopped))).request(request), ["1: manifest, begun true"]);
}

#[test]
fn list_is_paged_and_a_shared_prefix_is_ambiguous() {
    let records = (0..=LIST_PAGE_MAX as u8).map(|number| (Root([number; 32]), DownloadRecord::default()));
    let mut script = Script { manager: DownloadManager::new(records), ..Script::new(None) };
    let last = script.manager.list(None, |_| 0).last().unwrap().root;
    let rest: Vec<Root> = script.manager.list(Some(last), |_| 0).iter().map(|row| row.root).collect();
    assert_eq!(rest, [Root([LIST_PAGE_MAX as u8; 32])]);
    assert_eq!(script.request(Request::Cancel { prefix: "0".into(), discard: true }), ["1: Ambiguous"]);
}
