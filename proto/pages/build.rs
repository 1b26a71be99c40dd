//! Lists the built web pages for `include_bytes!`.
//!
//! The pages normally come from `.build/PROFILE/pages`, where `scripts/web` leaves them. `cargo install` has no step
//! before the build, so in that case this script builds them, and a failure fails the installation.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const SITES: [&str; 3] = ["page", "tab", "console"];

fn main() -> Result<(), Box<dyn Error>> {
    let workspace = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../..");
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    let needed = if cfg!(feature = "node") { &SITES[..] } else { &SITES[..1] };
    let built = if rockpool_preflight::is_cargo_install() {
        println!("cargo::rerun-if-changed=../../peer\ncargo::rerun-if-changed=../../sqlnode/console");
        build_pages(&workspace, &out_dir.join("source"), needed)?
    } else {
        let folder = format!(".build/{}/pages", env::var("PROFILE")?);
        let built = workspace.join(&folder);
        // Create the folder, because Cargo treats a missing folder as changed and would rerun this script at every
        // build.
        let _ = fs::create_dir_all(&built);
        println!("cargo::rerun-if-changed=../../{folder}");
        built
    };
    let mut source = String::new();
    for site in SITES {
        let mut files = fs::read_dir(built.join(site)).into_iter().flatten().collect::<Result<Vec<_>, _>>()?;
        files.sort_by_key(fs::DirEntry::file_name);
        if files.is_empty() && needed.contains(&site) {
            println!("cargo::warning=the {site} for browsers is left out: `make quick` or `make build` includes it");
        }
        writeln!(source, "static {}_FILES: Files = &[", site.to_uppercase())?;
        for file in files {
            writeln!(source, "({:?}, include_bytes!({:?})),", file.file_name(), file.path())?;
        }
        writeln!(source, "];")?;
    }
    Ok(fs::write(out_dir.join("files.rs"), source)?)
}

/// Builds `sites` in a copy of the workspace, since Cargo's checkout is not ours to write in. Returns the folder that holds them.
fn build_pages(workspace: &Path, copy: &Path, sites: &[&str]) -> Result<PathBuf, Box<dyn Error>> {
    if !workspace.join("scripts/web").is_file() {
        return Err("the sources of the pages are not in this package: use `cargo install --git`".into());
    }
    copy_sources(workspace, copy, copy)?;
    let mut command = Command::new(copy.join("scripts/web"));
    command.env("ROCKPOOL_SITES", sites.join(" ")).stdout(io::stderr());
    // Remove the variables that describe the outer Cargo build. The nested build of the pages has another target, and
    // must not wait for the outer build's lock.
    for variable in ["CARGO_ENCODED_RUSTFLAGS", "RUSTFLAGS", "CARGO_BUILD_TARGET", "CARGO_BUILD_BUILD_DIR"] {
        command.env_remove(variable);
    }
    if !command.env("CARGO_TARGET_DIR", copy.join("target")).status()?.success() {
        return Err("the pages could not be built; the reason is above".into());
    }
    Ok(copy.join(".build/pages"))
}

/// Copies a source tree without build output, and without `destination`, which may lie inside of it.
fn copy_sources(from: &Path, to: &Path, destination: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, name) = (entry.path(), entry.file_name());
        if [".git", ".build", "target", "node_modules"].iter().any(|skipped| name == *skipped) {
            continue;
        }
        let kind = entry.file_type()?;
        if kind.is_dir() && !destination.starts_with(path.canonicalize()?) {
            copy_sources(&path, &to.join(name), destination)?;
        } else if kind.is_file() {
            fs::copy(path, to.join(name))?;
        }
    }
    Ok(())
}
