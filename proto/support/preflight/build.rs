//! Checks during `cargo install` that the tools that build the web pages are installed. See this crate's `lib.rs`.

#[allow(unreachable_pub, reason = "the library exports these")]
#[path = "src/check.rs"]
mod check;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if check::is_cargo_install() {
        let path = std::env::var_os("PATH").unwrap_or_default();
        for problem in check::missing_tools(&path, cfg!(feature = "wasm")) {
            println!("cargo::error={problem}");
        }
    }
}
