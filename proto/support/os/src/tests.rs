//! What callers may expect of every system's implementation.

use std::fs::{self, File};
use std::io::{ErrorKind, IoSlice, Write};
use std::time::{Duration, SystemTime};

use cap_std::fs::Dir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::file::PositionedIo;
use crate::local_socket::{Listener, Stream};
use crate::{file, folder, name, private};

fn temporary_folder() -> (tempfile::TempDir, Dir) {
    let root = tempfile::tempdir().unwrap();
    let dir = Dir::open_ambient_dir(root.path(), cap_std::ambient_authority()).unwrap();
    (root, dir)
}

#[test]
fn preallocated_file_is_written_in_any_order() {
    let (_root, dir) = temporary_folder();
    let part = folder::open_or_create_file(&dir, "part".as_ref()).unwrap();
    file::preallocate(&part, 10).unwrap();
    file::write_slices_at(&part, &mut [IoSlice::new(b"cd"), IoSlice::new(b"ef")], 5).unwrap();
    part.write_all_at(b"ab", 1).unwrap();
    let mut read = [1; 10];
    part.read_exact_at(&mut read, 0).unwrap();
    assert_eq!(&read, b"\0ab\0\0cdef\0");
    assert_eq!(part.read_exact_at(&mut [0; 10], 1).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    assert_eq!(file::next_data_offset(&part, 1), 1);
    let is_punched = file::punch_hole(&part, 0, 10).unwrap();
    assert_eq!(dir.read("part").unwrap(), if is_punched { [0; 10] } else { read });
}

#[test]
fn rename_never_replaces_and_works_on_an_open_file() {
    let (root, dir) = temporary_folder();
    dir.write("part", "new").and_then(|()| dir.write("taken", "old")).unwrap();
    let _open = folder::open_or_create_file(&dir, "part".as_ref()).unwrap();
    let number = |name: &str| folder::file_number(&dir, name.as_ref()).unwrap();
    let before = number("part");
    let rename =
        |to: &str| folder::rename_without_replacing(&dir, "part".as_ref(), to.as_ref()).map_err(|it| it.kind());
    let refused = rename("taken");
    assert!(matches!(refused, Err(ErrorKind::AlreadyExists) | Ok(false)), "{refused:?}");
    let name = if rename("frée").unwrap() { "frée" } else { "part" };
    assert_eq!([name, "taken"].map(|name| dir.read_to_string(name).unwrap()), ["new", "old"]);
    assert!(number(name) == before && number("taken") != before);
    folder::sync(&dir).and_then(|()| folder::sync_path(root.path())).unwrap();
}

#[test]
fn existing_subfolder_is_reported_and_has_its_own_identity() {
    let (root, dir) = temporary_folder();
    folder::create(&dir, "sub".as_ref(), true).unwrap();
    assert_eq!(folder::create(&dir, "sub".as_ref(), false).unwrap_err().kind(), ErrorKind::AlreadyExists);
    let identity = |path: &str| {
        let path = root.path().join(path);
        folder::identity(&path, &fs::metadata(&path).unwrap()).unwrap()
    };
    assert_eq!(identity("sub/.."), identity("."));
    assert_ne!(identity("sub"), identity("."));
    assert!(folder::free_bytes(&dir).unwrap() > 0 && folder::free_bytes_at(root.path()).unwrap() > 0);
}

#[test]
fn folder_is_in_use_while_it_is_held_and_its_holder_can_remove_it() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("spool");
    assert!(!folder::is_unused(&path), "it does not exist");
    fs::create_dir(&path).unwrap();
    let held = folder::open_in_use(&path).unwrap();
    held.write("file", "text").unwrap();
    assert!(!folder::is_unused(&path));
    drop(held);
    assert!(folder::is_unused(&path));
    let held = folder::open_in_use(&path).unwrap();
    fs::remove_dir_all(&path).unwrap();
    drop(held);
    assert!(!path.exists());
}

#[test]
fn new_home_is_not_exposed_and_private_files_replace_nothing() {
    let root = tempfile::tempdir().unwrap();
    let home = root.path().join("a").join("home");
    for _ in 0..2 {
        private::create_home(&home).unwrap();
        assert_eq!(private::exposure(&home).unwrap(), None);
    }
    let path = root.path().join("backup");
    private::create_new(&path).unwrap().write_all(b"secret").unwrap();
    assert_eq!(private::create_new(&path).unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_eq!(fs::read(&path).unwrap(), b"secret");
}

#[test]
fn stored_path_and_modification_time_come_back() {
    let root = tempfile::tempdir().unwrap();
    let path = name::canonicalize(root.path()).unwrap().join(name::component("日本語 é".as_bytes()));
    assert_eq!(name::path(path.as_os_str().as_encoded_bytes()), path);
    File::create(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000)).unwrap();
    let metadata = file::open_without_following(&path).unwrap().metadata().unwrap();
    assert_eq!(file::modified_ns(&metadata), 1_000_000_000_000_000_000);
}

#[test]
fn component_is_never_a_path_a_drive_or_a_stream() {
    let (root, dir) = temporary_folder();
    for odd in [&b"..\\up"[..], b"C:drive", b"a:stream", b"\\root", b"..\\\xff"] {
        let path = root.path().join(name::component(odd));
        assert_eq!(path.parent(), Some(root.path()));
        if name::HAS_WINDOWS_RULES {
            assert!(fs::write(path, "").is_err() && dir.entries().unwrap().count() == 0);
        }
    }
}

#[cfg(windows)]
#[test]
fn home_that_everybody_can_read_is_closed_if_empty_and_else_exposed() {
    use windows_permissions::constants::{SeObjectType, SecurityInformation};
    use windows_permissions::{LocalBox, SecurityDescriptor, utilities, wrappers};
    let root = tempfile::tempdir().unwrap();
    let home = root.path().join("home");
    fs::create_dir(&home).unwrap();
    let list = format!("D:(A;OICI;FA;;;{})(A;OICI;FR;;;WD)", utilities::current_process_sid().unwrap());
    let open: LocalBox<SecurityDescriptor> = list.parse().unwrap();
    let (kind, changed) = (SeObjectType::SE_FILE_OBJECT, SecurityInformation::Dacl);
    let open_and_prepare = || {
        wrappers::SetNamedSecurityInfo(&home, kind, changed, None, None, open.dacl(), None).unwrap();
        private::create_home(&home).and_then(|()| private::exposure(&home)).unwrap()
    };
    assert_eq!(open_and_prepare(), None);
    fs::write(home.join("device.key"), "key").unwrap();
    assert!(matches!(open_and_prepare(), Some(crate::Exposure::Shared { .. })));
}

#[tokio::test]
async fn local_socket_replaces_a_stale_file_and_delivers_the_last_reply() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("s");
    let exchange = async {
        assert_eq!(Stream::connect(&path).await.unwrap_err().kind(), ErrorKind::NotFound);
        fs::write(&path, "stale").unwrap();
        let listener = Listener::bind(path.clone()).unwrap();
        let (client, server) = tokio::try_join!(Stream::connect(&path), listener.accept()).unwrap();
        assert!(client.is_trusted() && server.is_trusted());
        let ((mut replies, mut asking), (mut requests, mut answering)) = (client.into_split(), server.into_split());
        asking.write_all(b"?").await.unwrap();
        assert_eq!(requests.read_u8().await.unwrap(), b'?');
        answering.write_all(b"last").await.unwrap();
        drop((listener, requests, answering));
        assert!(!path.exists());
        // The next daemon starts although a client of the last one is still there.
        let _next = Listener::bind(path.clone()).unwrap();
        let mut reply = String::new();
        replies.read_to_string(&mut reply).await.unwrap();
        assert_eq!(reply, "last");
    };
    tokio::time::timeout(Duration::from_secs(120), exchange).await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn listener_that_ends_before_it_accepts_has_refused() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("s");
    let listener = Listener::bind(path.clone()).unwrap();
    // The first poll queues the connection, and waits for the reactor.
    let (connected, ()) = tokio::join!(Stream::connect(&path), async { drop(listener) });
    assert_eq!(connected.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}
