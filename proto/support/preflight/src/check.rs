use std::env;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

const NODE_VERSION_MIN: u32 = 18;
const WASM_TARGET: &str = "wasm32-unknown-unknown";

/// Whether `cargo install` runs this build script.
///
/// Cargo does not tell build scripts, so this function looks at Cargo's temporary build folder and command line.
pub fn is_cargo_install() -> bool {
    let out_dir = env::var_os("OUT_DIR").unwrap_or_default();
    let in_temporary_folder =
        Path::new(&out_dir).iter().any(|name| name.as_encoded_bytes().starts_with(b"cargo-install"));
    #[cfg(unix)]
    let command_line =
        std::fs::read(format!("/proc/{}/cmdline", std::os::unix::process::parent_id())).unwrap_or_default();
    #[cfg(not(unix))]
    let command_line = Vec::<u8>::new();
    in_temporary_folder || command_line.split(|byte| *byte == 0).any(|argument| argument == b"install")
}

/// One sentence for each tool that the pages need and that is not on `path`.
pub fn missing_tools(path: &OsStr, needs_wasm: bool) -> Vec<String> {
    let run = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).env("PATH", path).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let has = |program: &str| run(program, &["--version"]).is_some();
    let major = |version: &str| version.trim_start_matches('v').split('.').next()?.parse::<u32>().ok();
    let mut problems = Vec::new();
    match run("node", &["--version"]) {
        Some(version) if major(&version).is_some_and(|major| major >= NODE_VERSION_MIN) => {}
        Some(version) => {
            problems.push(format!("the pages need Node.js {NODE_VERSION_MIN} or later, and `node` is {version}"))
        }
        None => problems.push(format!(
            "the pages need Node.js {NODE_VERSION_MIN} or later, and `node` is missing (Debian: apt-get install nodejs)"
        )),
    }
    for tool in ["npm", "bash"] {
        if !has(tool) {
            problems.push(format!("the pages need `{tool}`, which is missing (Debian: apt-get install {tool})"));
        }
    }
    if needs_wasm {
        let library = run("rustc", &["--print", "target-libdir", "--target", WASM_TARGET]);
        // A missing WebAssembly target is a problem only if `scripts/tab` cannot fetch it. That script fetches the
        // target with `rustup`, or else Debian's compiler with `apt-get`.
        if !library.is_some_and(|folder| Path::new(&folder).is_dir()) && !has("rustup") && !has("apt-get") {
            problems.push(format!("the node's pages need Rust's standard library for {WASM_TARGET}, which is missing"));
        }
    }
    problems
}
