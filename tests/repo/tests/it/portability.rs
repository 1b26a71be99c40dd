//! Checks that `rockpool` reaches what differs between operating systems only through `rockpool-os`.

use anyhow::Result;
use std::path::Path;

use crate::layering::{read_crate_sources, tokenize_rust};

/// The crates of `rockpool` that do I/O.
const SOURCE_FOLDERS: [&str; 5] =
    ["peer/src", "peer/link/src", "peer/device/src", "proto/support/text/src", "proto/support/os/src"];
/// The implementations in `rockpool-os`, the file that selects one, and their tests.
const SYSTEM_SPECIFIC: [&str; 4] = [
    "proto/support/os/src/unix/",
    "proto/support/os/src/windows/",
    "proto/support/os/src/lib.rs",
    "proto/support/os/src/tests.rs",
];

/// Returns the imports, conditions and paths in a source file that tie it to one system. Its test module is exempt.
fn system_specific_uses(text: &str) -> Vec<String> {
    let mut tokens = tokenize_rust(text);
    // This condition belongs to the test module that follows.
    if tokens.ends_with(&["#", "[", "cfg", "(", "unix", ")", "]"]) {
        tokens.truncate(tokens.len() - 7);
    }
    let found = (0..tokens.len()).filter_map(|at| match tokens[at..] {
        ["std", "::", "os", ..] | ["\"", "/", "proc" | "sys" | "dev" | "etc", ..] => Some(tokens[at..at + 3].concat()),
        ["::" | "(" | "{" | ",", word @ ("unix" | "windows"), "::" | ")" | "," | ";", ..]
        | [word @ ("rustix" | "libc" | "nix" | "winapi" | "winapi_util" | "windows_sys" | "winsafe"), "::", ..]
        | [word @ ("UnixStream" | "UnixListener" | "UnixDatagram" | "process_group"), ..]
        | [word @ ("target_os" | "target_family"), "=", ..] => Some(word.to_owned()),
        _ => None,
    });
    found.collect()
}

#[test]
fn only_the_os_crate_is_system_specific() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut violations = Vec::new();
    for folder in SOURCE_FOLDERS {
        for (file, text) in read_crate_sources(&root.join(folder))? {
            let file = format!("{folder}/{file}");
            if !SYSTEM_SPECIFIC.iter().any(|allowed| file.starts_with(allowed)) {
                violations.extend(system_specific_uses(&text).into_iter().map(|found| format!("{file}: {found}")));
            }
        }
    }
    assert!(violations.is_empty(), "use or extend rockpool-os instead of:\n{}", violations.join("\n"));
    Ok(())
}

#[test]
fn every_form_of_system_specific_code_is_found() {
    for text in [
        "use std::os::fd::AsFd;",
        "use std::{io, os::unix::fs::FileExt};",
        "use tokio::signal::unix::signal;",
        "use tokio::net::{TcpStream, UnixStream};",
        "fn f() { rustix::process::setsid(); }",
        "fn f() { read(\"/proc/meminfo\"); }",
        "#[cfg(not(windows))]\nfn f() {}",
        "const IS_APPLE: bool = cfg!(target_os = \"macos\");",
    ] {
        assert!(!system_specific_uses(text).is_empty(), "{text}");
    }
    for text in [
        "fn f() { bytes.windows(2); unix_lines(UnixTime::now()); } // std::os::unix",
        "#[cfg(unix)]\n#[cfg(test)]\nmod tests {\n    use std::os::unix::fs::symlink;\n}",
    ] {
        assert_eq!(system_specific_uses(text), [""; 0], "{text}");
    }
}
