//! Text as people save, paste and type it. Both programs and the browser tab read such text through this crate.
//!
//! ```text
//!   read       bounded reads of a file, a pipe or a terminal
//!   encoding   bytes to text: UTF-8, UTF-16 and UTF-32, with or without a byte order mark
//!   lines      trimming, and splitting at any line ending
//!   pasted     links, codes and keys in text that a mail program or a word processor has changed
//!   fold       keys for comparing typed text with names and messages
//! ```

mod encoding;
mod fold;
mod lines;
mod pasted;
mod read;

pub use encoding::{decode, decode_lossy};
pub use fold::{best_matches, caseless, fold, is_unspaced_script};
pub use lines::{content_lines, numbered_lines, trim, trimmed_lines};
pub use pasted::Pasted;
pub use read::{read_file, read_path_until, read_until};
