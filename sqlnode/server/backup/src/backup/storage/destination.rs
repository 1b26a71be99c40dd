//! Parses the place where backups are stored. Anything that looks like a place of another kind is refused, so that it
//! never becomes a local folder of that name.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use object_store::path::Path as ObjectPath;
use rockpool_cluster::error::StartError;

use crate::backup::error::usage_error;

const SUPPORTED: &str = "backups are stored in a folder or at s3://BUCKET/PREFIX";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    Folder(PathBuf),
    Bucket { name: String, prefix: ObjectPath },
}

impl Destination {
    /// Parses an argument. No error repeats it, because a URL may hold a password.
    pub fn parse(argument: &OsStr) -> Result<Destination, StartError> {
        let text = argument.to_string_lossy();
        if let Some((scheme, rest)) = text.trim().split_once("://")
            && scheme.eq_ignore_ascii_case("s3")
        {
            return Destination::parse_bucket(rest);
        }
        let first = text.split('/').next().unwrap_or_default();
        // A colon between digits is part of a time of day.
        let is_remote = first.split_once(':').is_some_and(|(before, after)| {
            !(before.ends_with(|it: char| it.is_ascii_digit()) && after.starts_with(|it: char| it.is_ascii_digit()))
        });
        let mistake = match &*text {
            "" => "an empty name is not a folder",
            "-" => "standard input and output can't hold a backup",
            _ if is_remote => "this kind of URL or remote path is not supported",
            _ if first == "~" => "the shell did not expand ~ to a home folder",
            _ => return Ok(Destination::Folder(argument.into())),
        };
        Err(usage_error(format!("{mistake}: {SUPPORTED}. For a local folder of that name, start it with ./")))
    }

    /// Refuses a folder inside a node's data folder, where a backup would be lost together with the data.
    pub fn check_outside(&self, data: &Path) -> Result<(), StartError> {
        let Destination::Folder(folder) = self else { return Ok(()) };
        let folder = std::path::absolute(folder).unwrap_or_default();
        let existing = folder.ancestors().find_map(|folder| folder.canonicalize().ok());
        if existing.zip(data.canonicalize().ok()).is_some_and(|(existing, data)| existing.starts_with(data)) {
            return Err(usage_error("the backup's folder is inside the data folder; choose one on another disk"));
        }
        Ok(())
    }

    fn parse_bucket(rest: &str) -> Result<Destination, StartError> {
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let is_name = name.starts_with(|it: char| it.is_ascii_alphanumeric()) && name.bytes().all(is_plain);
        match ObjectPath::parse(prefix) {
            Ok(prefix) if is_name && !rest.contains(['?', '#']) => {
                Ok(Destination::Bucket { name: name.to_owned(), prefix })
            }
            _ => Err(usage_error(
                "expected s3://BUCKET/PREFIX, without credentials, port or query: the server and credentials are set with \
                 AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Destination, StartError> {
        Destination::parse(text.as_ref())
    }

    #[test]
    fn only_folders_and_buckets_are_accepted() {
        for text in ["/backups/a:b", "monday", "2026-03-01T14:30:00", "./-", "./s3:/x", "~old"] {
            assert_eq!(parse(text).unwrap(), Destination::Folder(text.into()));
        }
        for (text, prefix) in [("s3://b", ""), ("S3://b/", ""), ("s3://b/one/two/", "one/two")] {
            assert_eq!(parse(text).unwrap(), Destination::Bucket { name: "b".to_owned(), prefix: prefix.into() });
        }
        let others =
            ["-", "gs://b/x", "https://h/x", "file:///x", "s3:/b/x", "s3:b", "me@host:x", "10.0.0.5:/x", "~/x"];
        let buckets = ["s3://", "s3://id:swordfish@b/x", "s3://b:9000/x", "s3://b/../x", "s3://b/x?key=swordfish"];
        for text in others.into_iter().chain(buckets) {
            let error = parse(text).unwrap_err();
            assert!(error.exit_code() == 2 && !error.to_string().contains("swordfish"), "{text}: {error}");
        }
    }
}
