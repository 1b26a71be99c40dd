//! Points the linker at the RocksDB archive that `scripts/rocksdb` compiled for this profile.

use std::env;

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    // Unset outside a checkout, where `librocksdb-sys` compiles RocksDB itself.
    if let (Ok(folder), Ok(profile)) = (env::var("ROCKSDB_LIB_DIR"), env::var("PROFILE")) {
        println!("cargo::rustc-link-search=native={folder}/{profile}/rocksdb");
        println!("cargo::rerun-if-changed=../../scripts/rocksdb");
    }
}
