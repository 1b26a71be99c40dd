//! Lists what `make web` has left in `.build/pages`, for `include_bytes!`. Without it the lists are empty.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let built = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../.build/pages");
    // Cargo takes a folder that is missing for one that has changed, at every build.
    let _ = fs::create_dir_all(&built);
    println!("cargo:rerun-if-changed=../../.build/pages");
    let mut source = String::new();
    for site in ["page", "tab", "console"] {
        let mut files = fs::read_dir(built.join(site)).into_iter().flatten().collect::<Result<Vec<_>, _>>()?;
        files.sort_by_key(fs::DirEntry::file_name);
        if files.is_empty() {
            println!("cargo:warning=the {site} for browsers is left out: `make web` builds it (with Node.js)");
        }
        writeln!(source, "static {}_FILES: Files = &[", site.to_uppercase())?;
        for file in files {
            writeln!(source, "({:?}, include_bytes!({:?})),", file.file_name(), file.path())?;
        }
        writeln!(source, "];")?;
    }
    Ok(fs::write(PathBuf::from(env::var("OUT_DIR")?).join("files.rs"), source)?)
}
