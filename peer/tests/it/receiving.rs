//! Tests of writing downloads to disk: crashes, corrupt data, full disks, name conflicts and symbolic links.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rockpool_peer::files::{Destination, DiskError, Download, ItemDiskState};
use rockpool_peer_core::transfer::{GROUP_BYTES, GroupRange, group_count};
use rockpool_peer_core::{
    DownloadId, FileName, Item, ItemKind, Manifest, OutboardBuilder, Root, StoreFailure, StorePiece, StoreRange,
};

fn content(seed: u8, bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| (at / GROUP_BYTES) as u8 ^ (at % 253) as u8 ^ seed).collect()
}

fn file(path: &[&str], content: &[u8]) -> Item {
    let kind = ItemKind::File { size_bytes: content.len() as u64, root: Root::of(content), zero_bytes: 0, mode: 0o644 };
    Item { path: path.iter().map(|name| FileName::from(*name)).collect(), kind }
}

fn manifest(items: Vec<Item>) -> Arc<Manifest> {
    Arc::new(Manifest::new(items).unwrap())
}

/// Builds a write of a file's chunk groups, as received from an honest sender.
fn store_range_for(file: u32, content: &[u8], first: u64, count: u32) -> StoreRange {
    let mut builder = OutboardBuilder::new();
    builder.update(content);
    let outboard = builder.finish();
    let hashes: Vec<[u8; 32]> = outboard
        .group_hashes()
        .chunks_exact(32)
        .skip(first as usize)
        .take(count as usize)
        .map(|hash| hash.try_into().unwrap())
        .collect();
    let start = first as usize * GROUP_BYTES;
    let end = (start + count as usize * GROUP_BYTES).min(content.len());
    let data = vec![Bytes::copy_from_slice(&content[start..end])];
    let piece = StorePiece { file, range: GroupRange { first, count }, hashes, data };
    StoreRange { download: DownloadId(1), pieces: vec![piece] }
}

fn store_all(download: &Download, position: u32, content: &[u8]) {
    let groups = u32::try_from(group_count(content.len() as u64)).unwrap();
    download.store(&store_range_for(position, content, 0, groups)).unwrap();
}

fn finish(download: &Download, positions: &[u32]) {
    for (position, finished) in download.finish(positions) {
        finished.unwrap_or_else(|error| panic!("{position}: {error}"));
    }
    download.sync_folders().unwrap();
}

fn names(folder: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn files_appear_under_their_names_only_when_complete() {
    let to = tempfile::tempdir().unwrap();
    let (large, small) = (content(1, 3 * GROUP_BYTES + 5), content(2, 9));
    let manifest = manifest(vec![file(&["d", "large"], &large), file(&["d", "small"], &small), file(&["empty"], b"")]);
    let download = Download::open(to.path(), manifest, Destination::default()).unwrap();
    download.prepare().unwrap();
    download.store(&store_range_for(0, &large, 2, 2)).unwrap();
    download.store(&store_range_for(1, &small, 0, 1)).unwrap();
    assert!(names(&to.path().join("d")).iter().all(|name| name.ends_with(".part")));
    download.store(&store_range_for(0, &large, 0, 2)).unwrap();
    download.sync().unwrap();
    finish(&download, &[0, 1, 2]);
    assert_eq!(names(&to.path().join("d")), ["large", "small"]);
    assert_eq!(fs::read(to.path().join("d/large")).unwrap(), large);
    assert_eq!(fs::read(to.path().join("d/small")).unwrap(), small);
    assert_eq!(fs::read(to.path().join("empty")).unwrap(), b"");
    let sources = download.sources().unwrap();
    assert!(sources.iter().flatten().all(|source| source.is_unchanged()));
    assert_eq!(download.top_paths(), ["d", "empty"].map(|name| to.path().canonicalize().unwrap().join(name)));
}

#[test]
fn a_wrong_byte_is_refused_and_not_written() {
    let to = tempfile::tempdir().unwrap();
    let right = content(1, 4 * GROUP_BYTES);
    let download = Download::open(to.path(), manifest(vec![file(&["f"], &right)]), Destination::default()).unwrap();
    download.prepare().unwrap();
    let mut range = store_range_for(0, &right, 0, 4);
    let mut wrong = right.clone();
    wrong[2 * GROUP_BYTES + 7] ^= 1;
    range.pieces[0].data = vec![wrong.into()];
    assert_eq!(download.store(&range), Err(StoreFailure::WrongBytes { file: 0, group: 2 }));
    let part = fs::read(to.path().join(&names(to.path())[0])).unwrap();
    assert!(part.iter().all(|byte| *byte == 0), "nothing of it is on the disk");
}

#[test]
fn resume_after_a_crash_detects_partial_finished_and_lost_files() {
    let to = tempfile::tempdir().unwrap();
    let (one, two, three) = (content(1, 5 * GROUP_BYTES), content(2, 40_000), content(3, 50_000));
    let items = || vec![file(&["a"], &one), file(&["b"], &two), file(&["c"], &three)];
    {
        let download = Download::open(to.path(), manifest(items()), Destination::default()).unwrap();
        download.prepare().unwrap();
        download.store(&store_range_for(0, &one, 1, 3)).unwrap();
        store_all(&download, 1, &two);
        store_all(&download, 2, &three);
        download.sync().unwrap();
        finish(&download, &[1]);
    }
    // The third file's `.part` file is lost, as after a power cut.
    let lost = names(to.path()).into_iter().find(|name| name.ends_with("-2.part")).unwrap();
    fs::remove_file(to.path().join(lost)).unwrap();
    let download = Download::open(to.path(), manifest(items()), Destination::default()).unwrap();
    let audit: Vec<ItemDiskState> = (0..3).map(|position| download.audit(position).unwrap()).collect();
    assert_eq!(audit, [ItemDiskState::Kept, ItemDiskState::Finished, ItemDiskState::Lost]);
    download.prepare().unwrap();
    download.store(&store_range_for(0, &one, 0, 1)).unwrap();
    download.store(&store_range_for(0, &one, 4, 1)).unwrap();
    store_all(&download, 2, &three);
    finish(&download, &[0, 1, 2]);
    assert_eq!(names(to.path()), ["a", "b", "c"]);
    assert_eq!(fs::read(to.path().join("a")).unwrap(), one);
    assert_eq!(fs::read(to.path().join("c")).unwrap(), three);
}

#[test]
fn nothing_is_overwritten() {
    let to = tempfile::tempdir().unwrap();
    let (new, same) = (content(1, 20_000), content(2, 100));
    fs::write(to.path().join("a.tar.gz"), b"mine").unwrap();
    fs::write(to.path().join("a.tar (1).gz"), b"mine too").unwrap();
    fs::write(to.path().join("same"), &same).unwrap();
    fs::create_dir(to.path().join("folder")).unwrap();
    let items = vec![file(&["a.tar.gz"], &new), file(&["folder"], &new), file(&["same"], &same)];
    let download = Download::open(to.path(), manifest(items), Destination::default()).unwrap();
    download.prepare().unwrap();
    for (position, content) in [(0, &new), (1, &new), (2, &same)] {
        store_all(&download, position, content);
    }
    finish(&download, &[0, 1, 2]);
    assert_eq!(names(to.path()), ["a.tar (1).gz", "a.tar (2).gz", "a.tar.gz", "folder", "folder (1)", "same"]);
    assert_eq!(fs::read(to.path().join("a.tar.gz")).unwrap(), b"mine");
    assert_eq!(fs::read(to.path().join("a.tar (2).gz")).unwrap(), new);
}

/// Regression test for issue 1191 of the file transfer tool croc: a symbolic link in the receive folder led out of it.
#[test]
fn links_in_the_receive_folder_are_not_followed() {
    let (to, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(outside.path(), to.path().join("d")).unwrap();
    let bytes = content(1, 20_000);
    let download =
        Download::open(to.path(), manifest(vec![file(&["d", "f"], &bytes)]), Destination::default()).unwrap();
    let error = download.prepare().unwrap_err();
    assert!(matches!(error, DiskError::InTheWay { .. }), "{error}");
    assert!(matches!(download.store(&store_range_for(0, &bytes, 0, 2)), Err(StoreFailure::Disk(_))));
    assert!(download.finish(&[0])[0].1.is_err());
    assert!(names(outside.path()).is_empty());

    // Put a symbolic link in place of the `.part` file, then in place of the target.
    let to = tempfile::tempdir().unwrap();
    let target = outside.path().join("victim");
    fs::write(&target, b"precious").unwrap();
    let wanted = manifest(vec![file(&["f"], &bytes)]);
    let part = format!(".rockpool-{}-0.part", &wanted.root().to_string()[..8]);
    std::os::unix::fs::symlink(&target, to.path().join(&part)).unwrap();
    let download = Download::open(to.path(), wanted.clone(), Destination::default()).unwrap();
    assert!(download.prepare().is_err());
    fs::remove_file(to.path().join(&part)).unwrap();
    std::os::unix::fs::symlink(&target, to.path().join("f")).unwrap();
    download.prepare().unwrap();
    store_all(&download, 0, &bytes);
    finish(&download, &[0]);
    assert_eq!(fs::read(&target).unwrap(), b"precious");
    assert_eq!(fs::read(to.path().join("f (1)")).unwrap(), bytes);
}

#[test]
fn insufficient_space_is_reported_before_writing() {
    let to = tempfile::tempdir().unwrap();
    // The maximum file size, 16 TiB, exceeds the test machine's disk.
    let huge = ItemKind::File { size_bytes: 1 << 44, root: Root([7; 32]), zero_bytes: 0, mode: 0o644 };
    let items = vec![Item { path: vec!["huge".into()], kind: huge }, file(&["small"], b"x")];
    let download = Download::open(to.path(), manifest(items), Destination::default()).unwrap();
    let error = download.prepare().unwrap_err();
    assert!(matches!(error, DiskError::Full { .. }), "{error}");
    assert!(error.to_string().contains("the disk is full"), "{error}");
    assert!(error.to_string().contains("16777216 must stay free"), "the reserve is named: {error}");
    assert!(names(to.path()).is_empty());
}

#[test]
fn discard_keeps_only_finished_files() {
    let to = tempfile::tempdir().unwrap();
    let (one, two) = (content(1, 20_000), content(2, 20_000));
    let download =
        Download::open(to.path(), manifest(vec![file(&["a"], &one), file(&["b"], &two)]), Destination::default())
            .unwrap();
    download.prepare().unwrap();
    store_all(&download, 0, &one);
    finish(&download, &[0]);
    download.discard();
    assert_eq!(names(to.path()), ["a"]);
}

fn folder(path: &[&str], mode: u32) -> Item {
    Item { kind: ItemKind::Folder { mode }, ..file(path, b"") }
}

/// Builds a manifest file item with the given mode.
fn file_with_mode(path: &[&str], content: &[u8], mode: u32) -> Item {
    let kind = ItemKind::File { size_bytes: content.len() as u64, root: Root::of(content), zero_bytes: 0, mode };
    Item { kind, ..file(path, content) }
}

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().permissions().mode() & 0o7777
}

#[test]
fn restrictive_folder_modes_are_set_after_the_files_are_written() {
    let to = tempfile::tempdir().unwrap();
    let bytes = content(1, 20_000);
    let items = || {
        vec![
            folder(&["d"], 0),
            folder(&["d", "e"], 0o550),
            file_with_mode(&["d", "e", "f"], &bytes, 0),
            file_with_mode(&["d", "g"], &bytes, 0o400),
            file(&["h"], &bytes),
        ]
    };
    fs::create_dir(to.path().join("mine")).unwrap();
    let made = {
        let download = Download::open(to.path(), manifest(items()), Destination::default()).unwrap();
        download.prepare().unwrap();
        store_all(&download, 2, &bytes);
        download.sync().unwrap();
        assert_eq!(mode(&to.path().join("d")), 0o700, "the folder is private while it is filled");
        let part = names(&to.path().join("d/e")).remove(0);
        assert_eq!(mode(&to.path().join("d/e").join(part)), 0o600);
        download.made()
    };
    // A resumed download sets the modes of folders created before the interruption.
    let download = Download::open(to.path(), manifest(items()), Destination::default()).unwrap();
    download.remember_made(made);
    download.prepare().unwrap();
    store_all(&download, 3, &bytes);
    store_all(&download, 4, &bytes);
    finish(&download, &[0, 1, 2, 3, 4]);
    download.set_folder_modes().unwrap();
    let modes = ["d", "d/e", "d/e/f", "d/g"].map(|path| mode(&to.path().join(path)));
    assert_eq!(modes, [0o700, 0o750 & !rockpool_os::file::umask(), 0o600, 0o400]);
    assert!(download.sources().is_some(), "it can be served");
}

#[test]
fn existing_folders_keep_their_modes() {
    let to = tempfile::tempdir().unwrap();
    fs::create_dir(to.path().join("d")).unwrap();
    fs::set_permissions(to.path().join("d"), fs::Permissions::from_mode(0o711)).unwrap();
    let download = Download::open(to.path(), manifest(vec![folder(&["d"], 0o750)]), Destination::default()).unwrap();
    download.prepare().unwrap();
    finish(&download, &[0]);
    download.set_folder_modes().unwrap();
    assert_eq!(mode(&to.path().join("d")), 0o711);
}

#[test]
fn writes_after_discard_leave_no_files() {
    let to = tempfile::tempdir().unwrap();
    let bytes = content(1, 20_000);
    let download =
        Download::open(to.path(), manifest(vec![file(&["a"], &bytes), file(&["b"], &bytes)]), Destination::default())
            .unwrap();
    download.prepare().unwrap();
    download.discard();
    assert!(download.store(&store_range_for(0, &bytes, 0, 2)).is_err());
    assert!(names(to.path()).is_empty());
}

#[test]
fn zeros_become_holes_and_replace_stale_data() {
    let to = tempfile::tempdir().unwrap();
    let mut bytes = content(1, 4 * GROUP_BYTES);
    bytes.resize(300 * GROUP_BYTES + 9, 0);
    let zero_bytes = (296 * GROUP_BYTES + 9) as u64;
    let kind = ItemKind::File { size_bytes: bytes.len() as u64, root: Root::of(&bytes), zero_bytes, mode: 0o644 };
    let wanted = manifest(vec![Item { kind, ..file(&["f"], &bytes) }]);
    let part = to.path().join(format!(".rockpool-{}-0.part", &wanted.root().to_string()[..8]));
    let blocks = |path: &Path| fs::metadata(path).unwrap().blocks() * 512;

    let download = Download::open(to.path(), wanted.clone(), Destination::default()).unwrap();
    download.prepare().unwrap();
    assert!(blocks(&part) < GROUP_BYTES as u64, "no space is allocated for zeros");
    // Fill the `.part` file with stale data.
    fs::write(&part, vec![9; bytes.len()]).unwrap();
    store_all(&download, 0, &bytes);
    finish(&download, &[0]);
    assert!(fs::read(to.path().join("f")).unwrap() == bytes);
    assert!(blocks(&to.path().join("f")) <= 6 * GROUP_BYTES as u64, "{}", blocks(&to.path().join("f")));
}

#[test]
fn a_sparse_file_needs_no_free_space_for_its_zeros() {
    let to = tempfile::tempdir().unwrap();
    // 8 TiB exceeds the disk, but almost all of it is zeros, which need no space.
    let size_bytes = 1 << 43;
    let kind = ItemKind::File { size_bytes, root: Root([7; 32]), zero_bytes: size_bytes - (1 << 20), mode: 0o644 };
    let items = vec![Item { path: vec!["huge".into()], kind }];
    let download = Download::open(to.path(), manifest(items), Destination::default()).unwrap();
    download.prepare().unwrap();
}

#[test]
fn abandoned_download_leaves_its_folders_with_ordinary_modes() {
    let to = tempfile::tempdir().unwrap();
    let folder = Item { path: vec!["d".into()], kind: ItemKind::Folder { mode: 0o555 } };
    let download = Download::open(to.path(), manifest(vec![folder]), Destination::default()).unwrap();
    download.prepare().unwrap();
    finish(&download, &[0]);
    download.discard();
    fs::create_dir(to.path().join("usual")).unwrap();
    let mode = |name| fs::metadata(to.path().join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode("d"), mode("usual") & 0o755);
}

#[test]
fn moved_folder_is_named_and_no_file_is_finished_without_its_data() {
    let to = tempfile::tempdir().unwrap();
    let (large, small) = (content(1, 3 * GROUP_BYTES), content(2, 9));
    let manifest = manifest(vec![file(&["trip", "large"], &large), file(&["trip", "small"], &small)]);
    let download = Download::open(to.path(), manifest.clone(), Destination::default()).unwrap();
    download.prepare().unwrap();
    store_all(&download, 0, &large);
    store_all(&download, 1, &small);
    download.sync().unwrap();
    fs::rename(to.path().join("trip"), to.path().join("away")).unwrap();
    for position in [0, 1] {
        let error = download.finish(&[position]).remove(0).1.unwrap_err().to_string();
        assert!(error.contains("/trip: this folder") && error.contains("Move it back"), "{error}");
    }
    assert_eq!(names(to.path()), ["away"]);

    fs::rename(to.path().join("away"), to.path().join("trip")).unwrap();
    let download = Download::open(to.path(), manifest, Destination::default()).unwrap();
    assert_eq!([0, 1].map(|position| download.audit(position).unwrap()), [ItemDiskState::Kept; 2]);
    finish(&download, &[0, 1]);
    assert_eq!(fs::read(to.path().join("trip/small")).unwrap(), small);
}

#[test]
fn deleted_folder_is_named() {
    let home = tempfile::tempdir().unwrap();
    let to = home.path().join("in");
    let download = Download::open(&to, manifest(vec![file(&["a"], b"a")]), Destination::default()).unwrap();
    fs::remove_dir_all(&to).unwrap();
    let failure = download.store(&store_range_for(0, b"a", 0, 1));
    assert!(matches!(&failure, Err(StoreFailure::Disk(text)) if text.contains("/in: this folder")), "{failure:?}");
}
