//! Tests of the names, modes and folders that a download produces.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn downloaded_folder_matches_its_source() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from/share"), folder.path().join("to"));
    fs::create_dir_all(from.join("deep/er")).unwrap();
    fs::create_dir_all(from.join("nothing in it")).unwrap();
    for (name, bytes) in [
        ("empty", 0),
        ("one", 1),
        ("group", 16384),
        ("group+1", 16385),
        ("deep/er/block", 1 << 20),
        ("large", 5_000_003),
    ] {
        fs::write(from.join(name), pseudo_random_bytes(bytes as u8, bytes)).unwrap();
    }
    for number in 0..500 {
        fs::write(from.join(format!("deep/small{number}")), pseudo_random_bytes(number as u8, number * 7)).unwrap();
    }
    fs::set_permissions(from.join("one"), fs::Permissions::from_mode(0o755)).unwrap();
    let offer = ann.offer(&from).await;
    assert_eq!(offer.name, "share");
    bob.wait_for_offer(&offer.id).await;
    let download = bob.download_with(&offer.id[..8], &to, ALLOW_ALL_FILES).await.unwrap();
    assert_eq!(download.paths, [to.canonicalize().unwrap().join("share")]);
    assert_eq!(download.files, 506);
    assert_eq!(read_folder_tree(&from.join("..")), read_folder_tree(&to));

    // Downloading again transfers nothing and changes nothing.
    let again = bob.download(&offer.id, &to).await.unwrap();
    assert_eq!(again.received_bytes, 0);
    assert_eq!(read_folder_tree(&from.join("..")), read_folder_tree(&to));

    // Existing files are not overwritten, and the rename is reported.
    let other = folder.path().join("other");
    fs::create_dir_all(other.join("share")).unwrap();
    fs::write(other.join("share/one"), b"mine").unwrap();
    let download = bob.download(&offer.id, &other).await.unwrap();
    assert_eq!(fs::read(other.join("share/one")).unwrap(), b"mine");
    assert_eq!(fs::read(other.join("share/one (1)")).unwrap(), pseudo_random_bytes(1, 1));
    let renamed = RenamedView {
        path: other.canonicalize().unwrap().join("share/one (1)"),
        offered: "share/one".into(),
        why: RenamedWhy::Taken,
    };
    assert_eq!(download.renamed, [renamed]);
}

#[tokio::test(flavor = "multi_thread")]
async fn download_preserves_names_and_modes() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from/share"), folder.path().join("to"));
    fs::create_dir_all(from.join("Set/in")).unwrap();
    fs::create_dir_all(from.join("set")).unwrap();
    let names = [
        "Screenshot from 2014-05-30 19:20:29.png",
        "a|b<c>d*e?\"f",
        "ends with a dot.",
        "ends with a space ",
        "CON",
        "back\\slash",
        "line\nfeed",
        "می\u{200c}خواهم",
        "👩\u{200d}👧",
        "soft\u{ad}hyphen",
        "photo\u{202e}gpj.exe",
        "100%3A",
        "Makefile",
        "makefile",
        "xt_A.h",
        "xt_a.h",
        "\u{e9}",
        "e\u{301}",
        "Set/in/x",
        "set/y",
    ];
    for (number, name) in names.iter().enumerate() {
        fs::write(from.join(name), pseudo_random_bytes(number as u8, number * 2_000)).unwrap();
    }
    fs::write(from.join(OsStr::from_bytes(b"caf\xe9")), b"latin").unwrap();
    let modes = [("Makefile", 0o775), ("makefile", 0o400), ("xt_A.h", 0o4755), ("xt_a.h", 0o604), ("Set/in", 0o710)];
    for (name, mode) in modes {
        fs::set_permissions(from.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    let offer = ann.offer(&from).await;
    bob.wait_for_offer(&offer.id).await;
    let download = bob.download_with(&offer.id, &to, ALLOW_ALL_FILES).await.unwrap();
    assert_eq!(download.renamed, []);
    assert_eq!(read_folder_tree(&from.join("..")), read_folder_tree(&to));
    let umask = 0o777 & !mode(&to);
    for (name, sent) in modes {
        assert_eq!(mode(&to.join("share").join(name)), sent & 0o777 & !umask, "{name}");
    }
    assert_eq!(bob.download(&offer.id, &to).await.unwrap().received_bytes, 0);
    // `--portable` reports the names that some systems cannot store.
    let paths = vec![from.clone()];
    let error = ann.send_request(Request::Send { paths, portable: true }).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Invalid);
    assert!(error.message.contains("19:20:29.png: it holds the character ':'"), "{error}");
    fs::set_permissions(to.join("share/Set/in"), fs::Permissions::from_mode(0o700)).unwrap();
    fs::set_permissions(from.join("Set/in"), fs::Permissions::from_mode(0o700)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_identical_files_are_not_downloaded() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("share"), folder.path().join("to"));
    fs::create_dir_all(&from).unwrap();
    for (name, seed) in [("there", 1), ("other", 2), ("missing", 3)] {
        fs::write(from.join(name), pseudo_random_bytes(seed, 1 << 20)).unwrap();
    }
    // Put files in the destination by other means, as if from a USB drive.
    fs::create_dir_all(to.join("share")).unwrap();
    fs::write(to.join("share/there"), pseudo_random_bytes(1, 1 << 20)).unwrap();
    fs::write(to.join("share/other"), pseudo_random_bytes(9, 1 << 20)).unwrap();
    let offer = ann.offer(&from).await;
    bob.wait_for_offer(&offer.id).await;
    let download = bob.download(&offer.id, &to).await.unwrap();
    assert_eq!((download.received_bytes, download.files), (2 << 20, 3));
    assert_eq!(
        fs::read(to.join("share/other")).unwrap(),
        pseudo_random_bytes(9, 1 << 20),
        "the existing file is unchanged"
    );
    assert_eq!(fs::read(to.join("share/other (1)")).unwrap(), pseudo_random_bytes(2, 1 << 20));
    assert_eq!(fs::read(to.join("share/missing")).unwrap(), pseudo_random_bytes(3, 1 << 20));
    assert_eq!(fs::read_dir(to.join("share")).unwrap().count(), 4);

    // If all files already exist, nothing is transferred and the download still completes.
    let copy = folder.path().join("copy");
    fs::create_dir_all(&copy).unwrap();
    fs::rename(to.join("share"), copy.join("share")).unwrap();
    fs::rename(copy.join("share/other (1)"), copy.join("share/other")).unwrap();
    let cleo = TestDevice::open(&hub, "cleo").await;
    cleo.wait_for_offer(&offer.id).await;
    let download = cleo.download(&offer.id, &copy).await.unwrap();
    assert_eq!((download.received_bytes, download.renamed.len()), (0, 0));
    assert_eq!(read_folder_tree(&copy.join("share")), read_folder_tree(&from));
}

/// Regression test for issue 593 of the file transfer tool croc: an offered dotfile landed in the user's home directory
/// and ran at the next login.
#[tokio::test(flavor = "multi_thread")]
async fn download_escapes_dotfiles_drops_execute_bits_and_uses_its_own_folder() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from"), folder.path().join("to"));
    for path in [from.join(".ssh"), from.join("bin"), to.join("bin"), to.join("4 items")] {
        fs::create_dir_all(path).unwrap();
    }
    for name in [".ssh/authorized_keys", ".bash_login", "bin/ls", "notes"] {
        fs::write(from.join(name), name).unwrap();
    }
    fs::set_permissions(from.join("bin/ls"), fs::Permissions::from_mode(0o755)).unwrap();
    let paths = [".ssh", ".bash_login", "bin", "notes"].map(|name| from.join(name)).to_vec();
    let Ok(Reply::Offered(offer)) = ann.send_request(Request::Send { paths, portable: false }).await else {
        panic!("no offer")
    };
    bob.wait_for_offer(&offer.id).await;

    let contents = bob.contents(&offer.id).await;
    assert_eq!(contents.top.first, [".bash_login", ".ssh/", "bin/", "notes"]);
    assert_eq!(contents.hidden.first, [".bash_login", ".ssh/"]);
    assert_eq!((contents.executable.count, contents.executable.first), (1, vec!["bin/ls".to_owned()]));
    assert_eq!(ann.contents(&offer.id).await.top, contents.top, "a device can list its own offer");

    let download = bob.download(&offer.id, &to).await.unwrap();
    let own = to.canonicalize().unwrap().join("4 items (1)");
    assert_eq!(download.paths, std::slice::from_ref(&own));
    assert!(download.renamed.iter().all(|renamed| renamed.why == RenamedWhy::Hidden), "{:?}", download.renamed);
    let names = |folder: &Path| read_folder_tree(folder).into_iter().map(|(path, ..)| path).collect::<Vec<_>>();
    let stored = ["%2Ebash_login", "%2Essh", "%2Essh/authorized_keys", "bin", "bin/ls", "notes"].map(PathBuf::from);
    assert_eq!(names(&own), stored);
    assert_eq!(mode(&own.join("bin/ls")) & 0o111, 0);
    assert_eq!(fs::read_dir(to.join("bin")).unwrap().count(), 0, "the existing folder is unchanged");
    assert_eq!(fs::read_dir(&to).unwrap().count(), 3);
    let again = bob.download(&offer.id, &to).await.unwrap();
    assert_eq!((again.received_bytes, again.paths), (0, vec![own.clone()]));

    // Execute bits and hidden names can be requested explicitly, even after the download.
    bob.download_with(&offer.id, &to, Allowed { executable: true, hidden: false }).await.unwrap();
    assert_eq!(mode(&own.join("bin/ls")) & 0o100, 0o100);
    let elsewhere = folder.path().join("elsewhere");
    let download = bob.download_with(&offer.id, &elsewhere, ALLOW_ALL_FILES).await.unwrap();
    assert_eq!(download.renamed, []);
    assert_eq!(read_folder_tree(&elsewhere.join("4 items")), read_folder_tree(&from));
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_files_are_not_added_to_an_existing_folder() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for folder in [&from, &to] {
        fs::create_dir_all(folder.path().join("site/.git")).unwrap();
    }
    fs::write(from.path().join("site/.git/commondir"), "../planted").unwrap();
    let paths = vec![from.path().join("site")];
    let Ok(Reply::Offered(offer)) = ann.send_request(Request::Send { paths, portable: false }).await else {
        panic!("no offer")
    };
    bob.wait_for_offer(&offer.id).await;
    bob.download(&offer.id, to.path()).await.unwrap();
    assert!(!to.path().join("site/.git/commondir").exists());
    assert!(to.path().join("site (1)/site/.git/commondir").exists());
}
