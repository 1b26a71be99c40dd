//! Fuzz targets for the backups of nodes and of devices, from somebody who can write to where they are kept.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use rockpool_backup::backup::{Identities, RestorePoint, RestoreTime, Storage};
use rockpool_cluster::identity::{Authority, Keyring};
use tokio::runtime::{Builder, Runtime};

use crate::script::{encode_steps, parse_steps};

/// The kinds of step. `NAME` names the next full backup or increment, and `MANIFEST` completes a full backup.
const NAME: u8 = 1;
const KEYS: u8 = 2;
const DATA: u8 = 3;
const MANIFEST: u8 = 4;
const INCREMENT: u8 = 5;
const CLUSTER: [u8; 16] = [7; 16];

/// Encodes the fields of both formats, each after its length.
fn fields(fields: &[&[u8]]) -> Vec<u8> {
    fields.iter().flat_map(|field| [&(field.len() as u32).to_be_bytes()[..], field].concat()).collect()
}

/// Writes the steps as a cluster's scheduled backups, with the right checksums.
fn write_node_backups(input: &[u8], root: &Path) {
    let write = |folder: &str, name: &str, content: &[u8]| {
        fs::create_dir_all(root.join(folder)).and_then(|()| fs::write(root.join(folder).join(name), content)).is_ok()
    };
    let (mut name, mut listed, mut fingerprint) = (String::new(), String::new(), blake3::Hasher::new());
    for (number, (kind, bytes)) in parse_steps(input).enumerate() {
        match kind {
            NAME => name = String::from_utf8_lossy(&bytes).replace(|it: char| !it.is_alphanumeric(), "-"),
            KEYS | DATA => {
                let (heading, file) = if kind == KEYS {
                    ("[keys]", "keys".to_owned())
                } else {
                    ("[[data]]", format!("data-{number:06}"))
                };
                let (size, checksum) = (bytes.len(), blake3::hash(&bytes));
                listed += &format!("{heading}\nname = \"{file}\"\nbytes = {size}\nchecksum = \"{checksum}\"\n");
                if write(&name, &file, &bytes) && kind == DATA {
                    fingerprint.update(&bytes);
                }
            }
            MANIFEST => {
                let hash = format!("fingerprint = \"{}\"\n", std::mem::take(&mut fingerprint).finalize());
                let rest = [hash.as_bytes(), &bytes, std::mem::take(&mut listed).as_bytes()].concat();
                let checksum = format!("checksum = \"{}\"\n", blake3::hash(&rest));
                write(&name, "manifest.toml", &[checksum.as_bytes(), &rest].concat());
            }
            INCREMENT => {
                let checksum = blake3::hash(&[&CLUSTER, name.as_bytes(), &bytes].concat());
                write("log", &name, &[&checksum.as_bytes()[..], &bytes].concat());
            }
            _ => {}
        }
    }
}

/// Finds and verifies what a restore would load, to a time and to the latest point.
pub(crate) fn fuzz_node_backup(input: &[u8]) -> bool {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).build().expect("a thread can be started"));
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    write_node_backups(input, folder.path());
    let (storage, identities) = (Storage::Folder(folder.path().to_owned()), Identities::default());
    let [_, latest] = [Some(RestoreTime::WallMs(1)), None]
        .map(|at| RUNTIME.block_on(RestorePoint::find_and_verify(storage.clone(), at, &identities, &|_, _| ())));
    latest.is_ok_and(|point| !point.increments.is_empty())
}

pub(crate) fn node_seeds() -> Vec<Vec<u8>> {
    let authority = Authority::generate("fuzz").expect("a key can be generated");
    let keys = fields(&[b"authority certificate", authority.certificate(), b"authority key", authority.key()]);
    let more_keys = fields(&[b"keyring", Keyring::from(authority).encode().as_bytes(), b"root password", b"secret"]);
    let facts_and_time = [3u64, 2, 6].map(u64::to_be_bytes).concat();
    let period = r#"{"after":1,"start_ms":1,"lead_ms":1,"is_doubted":false}"#;
    let timeline = fields(&[format!(r#"{{"past":[{period}],"current":{period}}}"#).as_bytes()]);
    let seed = |keys: Vec<u8>, kind: &str, header: &[u8]| {
        let increment = |value: &[u8]| [header, &facts_and_time, &fields(&[b"a"]), value].concat();
        let manifest = format!(
            "format = 1\n{kind}\ncluster = \"{}\"\ncluster_version = 3\nhighest_node = 2\ntimestamp = \"5\"\ntaken_at_us = 9\n",
            hex::encode(CLUSTER)
        );
        let part = |end: &str| format!("{:020}-{:020}-{:010}-{end}", 5, 9, 2).into_bytes();
        encode_steps([
            (NAME, format!("full-{:020}-{:010}", 5, 1).into_bytes()),
            (KEYS, keys),
            (DATA, fields(&[b"a", b"1", b"b", b""])),
            (DATA, fields(&[b"c", b"3"])),
            (MANIFEST, manifest.into_bytes()),
            (NAME, part("000001")),
            (INCREMENT, increment(&fields(&[b"2"]))),
            (NAME, part("000002-last")),
            (INCREMENT, increment(&[0xff; 4])),
        ])
    };
    vec![
        seed(keys.clone(), "kind = \"full\"", &[1, 0]),
        seed(keys.clone(), "kind = \"full\"", &[vec![2, 0], timeline].concat()),
        seed([keys, more_keys].concat(), "kind = \"partial\"\nlosses = [\"t\"]", &[1, 0]),
    ]
}

/// Restores the input as a backup's plaintext. No file may land outside the folder.
pub(crate) fn fuzz_device_backup(input: &[u8]) -> bool {
    let outer = tempfile::tempdir().expect("there is a temporary folder");
    let (file, folder) = (outer.path().join("backup"), outer.path().join("home"));
    fs::create_dir(&folder).expect("the temporary folder is writable");
    let is_restored = rockpool_peer::cli::restore_plaintext(input, &file, &folder).expect("the backup can be written");
    assert_eq!(fs::read_dir(outer.path()).into_iter().flatten().count(), 2);
    is_restored
}

pub(crate) fn device_seeds() -> Vec<Vec<u8>> {
    let file = |name: &str| [b"F".to_vec(), fields(&[name.as_bytes(), b"{}"])].concat();
    let row = |table: &str, key: &[u8]| [b"R".to_vec(), fields(&[table.as_bytes(), key, &[8, 1]])].concat();
    let rows = [row("members", &[1; 16]), row("entries", &[2; 40]), row("offers", &[1; 48]), row("facts", b"name of ")];
    let format_1 = [b"R".to_vec(), fields(&[b"facts", b"format", b"1"]), rows.concat()].concat();
    [[file("session.json"), file("format")].concat(), rows.concat(), format_1, file("../outside")]
        .map(|items| [&b"rockpool device backup 1\n"[..], &items, b"E"].concat())
        .into()
}
