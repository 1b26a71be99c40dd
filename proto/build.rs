//! Compiles every schema under `proto/` with protox, so that no `protoc` has to be installed.
//!
//! Generated types are exhaustive, so the released ones cannot grow. They are generated with the schemas of `released/` in
//! place of those that have changed since. What differs is generated once more, from the live schemas, for `crate::internal`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use protox::prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};

type Error = Box<dyn std::error::Error>;

fn main() -> Result<(), Error> {
    let (live, released) = (Path::new("proto"), Path::new("released"));
    println!("cargo:rerun-if-changed=proto\ncargo:rerun-if-changed=released");
    let mut schemas = Vec::new();
    collect(live, Path::new(""), &mut schemas)?;
    schemas.sort();

    let released = protox::compile(&schemas, [released, live])?;
    generate_successors(protox::compile(&schemas, [live])?, &released)?;
    Ok(generator().compile_fds(released)?)
}

fn generator() -> tonic_prost_build::Builder {
    tonic_prost_build::configure()
        // `Bytes` instead of `Vec<u8>`: a received payload is a slice of the frame it came in, not a copy.
        .bytes(".")
        // Clients and servers need tonic; the state machines need only the messages.
        .client_mod_attribute(".", "#[cfg(feature = \"calls\")]")
        .server_mod_attribute(".", "#[cfg(feature = \"calls\")]")
        .codec_path("crate::codec::SmallBufferCodec")
        .build_transport(false)
}

/// Generates the types that are new, have changed or contain such a type, and the services that use one.
fn generate_successors(mut live: FileDescriptorSet, released: &FileDescriptorSet) -> Result<(), Error> {
    let mut unchanged = BTreeSet::new();
    let released = |file: &FileDescriptorProto| released.file.iter().find(|it| it.name == file.name);
    for (file, old) in live.file.iter().filter_map(|file| Some((file, released(file)?))) {
        let messages = file.message_type.iter().filter(|it| old.message_type.contains(it)).map(|it| it.name());
        let enums = file.enum_type.iter().filter(|it| old.enum_type.contains(it)).map(|it| it.name());
        unchanged.extend(messages.chain(enums).map(|name| full_name(file, name)));
    }
    let messages =
        || live.file.iter().flat_map(|file| file.message_type.iter().map(|it| (full_name(file, it.name()), it)));
    while let Some((name, _)) = messages().find(|(name, it)| unchanged.contains(name) && !uses_only(it, &unchanged)) {
        unchanged.remove(&name);
    }
    for file in &mut live.file {
        let Some(old) = released(file) else { continue };
        file.service.retain(|service| {
            let mut types = service.method.iter().flat_map(|it| [it.input_type(), it.output_type()]);
            !old.service.contains(service) || types.any(|name| !unchanged.contains(name))
        });
    }

    let folder = PathBuf::from(std::env::var("OUT_DIR")?).join("internal");
    std::fs::create_dir_all(&folder)?;
    let generator = unchanged.iter().fold(generator().out_dir(folder), |generator, name| {
        generator.extern_path(name, name.replacen(".rockpool", "crate", 1).replace('.', "::"))
    });
    Ok(generator.compile_fds(live)?)
}

fn full_name(file: &FileDescriptorProto, name: &str) -> String {
    format!(".{}.{name}", file.package())
}

/// Returns whether the type of each field is a scalar, one of `types`, or declared inside one.
fn uses_only(message: &DescriptorProto, types: &BTreeSet<String>) -> bool {
    let is_listed =
        |name: &str| types.contains(name) || name.match_indices('.').any(|(at, _)| types.contains(&name[..at]));
    message.field.iter().filter_map(|field| field.type_name.as_deref()).all(is_listed)
        && message.nested_type.iter().all(|nested| uses_only(nested, types))
}

/// Lists the schemas in a subfolder of `root`, by their paths below `root`.
fn collect(root: &Path, folder: &Path, schemas: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(root.join(folder))? {
        let path = folder.join(entry?.file_name());
        if root.join(&path).is_dir() {
            collect(root, &path, schemas)?;
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            schemas.push(path);
        }
    }
    Ok(())
}
