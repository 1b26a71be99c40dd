//! A data folder written by a later release is refused with exit status 3, and none of its files change.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rockpool_sql::Store;
use rockpool_sqlnode::node::Node;

use crate::cluster::{config, start};

/// Returns every path below `folder`, with a hash for files and `None` for folders.
fn hash_folder_tree(folder: &Path) -> BTreeMap<PathBuf, Option<blake3::Hash>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(hash_folder_tree(&path));
        }
        found.insert(path.clone(), path.is_file().then(|| blake3::hash(&fs::read(path).unwrap())));
    }
    found
}

async fn assert_refused_untouched(folder: &Path, cause: &str) {
    let before = hash_folder_tree(folder);
    let error = Node::start(config(folder, &[])).await.err().expect("the folder is refused");
    let text = error.to_string();
    assert!(text.contains(cause) && text.contains("start the node with that release"), "{text}");
    assert_eq!(error.exit_code(), 3);
    assert_eq!(hash_folder_tree(folder), before);
}

/// Makes a change as a later release would, and checks that the folder is refused: once with the change applied to the
/// state, and once with it only in the Raft log, as after a crash.
async fn assert_change_is_refused(cause: &str, change: impl AsyncFnOnce(&Node)) {
    let (folder, aside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let state = folder.path().join("store/state");
    let copy_files = |from: &Path, to: &Path| {
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    };
    start(folder.path(), &[]).await.unwrap().stop().await;
    copy_files(&state, aside.path());
    let node = start(folder.path(), &[]).await.unwrap();
    change(&node).await;
    node.stop().await;
    assert_refused_untouched(folder.path(), cause).await;

    fs::remove_dir_all(&state).unwrap();
    fs::create_dir(&state).unwrap();
    copy_files(aside.path(), &state);
    assert_refused_untouched(folder.path(), cause).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_catalog_format_is_refused() {
    assert_change_is_refused("catalog has format 200", async |node: &Node| {
        let mut transaction = node.database().begin().await.unwrap();
        // Writes a table's catalog entry with an unknown format number.
        transaction.put(vec![1, 2, 0, 1, 0, 0], vec![200]).unwrap();
        node.database().commit(transaction).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn later_metadata_tables_are_refused() {
    assert_change_is_refused("tables have version 9000", async |node: &Node| {
        let later = "INSERT INTO meta.migrations VALUES (9000, 'later', now())";
        node.database().transaction(|tx| tx.execute(later, &[])).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_folder_layout_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("identity.toml"), "format = 3\n").unwrap();
    assert_refused_untouched(folder.path(), "it has format 3").await;
}
