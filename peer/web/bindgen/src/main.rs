//! `rockpool-bindgen PROGRAM.wasm FOLDER`: what `wasm-bindgen --target web` does.
//!
//! That tool has to be of the very version of the library; built from the workspace's lock file, it is.

use anyhow::bail;
use wasm_bindgen_cli_support::Bindgen;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let [program, folder] = arguments.as_slice() else { bail!("usage: rockpool-bindgen PROGRAM.wasm FOLDER") };
    Bindgen::new()
        .input_path(program)
        .web(true)?
        .typescript(true)
        .remove_name_section(true)
        .omit_default_module_path(false)
        .generate(folder)
}
