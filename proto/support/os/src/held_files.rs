//! Waits for files that another program holds. On Windows, virus scanners and indexers briefly open each new file, and
//! it can't be renamed or replaced meanwhile.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::file::HELD_ERRORS;

/// The pauses double from 1 ms, so a lasting refusal is reported after two seconds.
const RETRIES_MAX: u32 = 11;

/// [`std::fs::rename`] under [`retry_while_held`].
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    retry_while_held(|| std::fs::rename(&from, &to))
}

/// Repeats a call for a while, as long as it fails in the way that a held file causes.
pub fn retry_while_held<T>(call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    retry(HELD_ERRORS, std::thread::sleep, call)
}

fn retry<T>(codes: &[i32], mut pause: impl FnMut(Duration), mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for attempt in 0..RETRIES_MAX {
        match call() {
            Err(error) if error.raw_os_error().is_some_and(|code| codes.contains(&code)) => {
                pause(Duration::from_millis(1 << attempt));
            }
            other => return other,
        }
    }
    call()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_held_file_is_waited_for_and_not_for_ever() {
        let run = |code, failures| {
            let (mut errors, mut waited_ms) = ((0..failures).map(|_| io::Error::from_raw_os_error(code)), 0);
            let result = retry(&[32], |pause| waited_ms += pause.as_millis(), || errors.next().map_or(Ok(()), Err));
            (result.is_ok(), waited_ms)
        };
        assert_eq!(
            [run(32, 0), run(32, 3), run(32, 99), run(2, 1)],
            [(true, 0), (true, 7), (false, 2_047), (false, 0)]
        );
    }
}
