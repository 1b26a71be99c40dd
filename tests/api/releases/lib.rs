//! A program that uses all that each release promised. It is type-checked and never run.
//!
//! If it stops compiling, so do users' programs: undo the change, and see `docs/internals/api-check.md`.

// Releases are recorded on Linux, and some of their items exist only there.
#![cfg(target_os = "linux")]
#![allow(warnings, clippy::all)]

/// A value of any type.
const fn v<T>() -> T {
    panic!("this program is never run")
}

/// Requires a place to have the type `T`. Unlike a reference, a pointer does not coerce through `Deref`.
fn is<T: ?Sized>(_: *const T) {}

// The releases.

mod ac20131;

#[rustfmt::skip]
#[path = "7527a4e/mod.rs"]
mod release_7527a4e;
