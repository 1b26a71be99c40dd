//! Encryption of backup files with [age](https://age-encryption.org), to the operator's public keys. Only the commands
//! that read a backup ever see a private key.

// Most keys that operators already have are X25519 keys, which the library deprecates in favour of post-quantum ones.
#![expect(deprecated)]

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use age::secrecy::ExposeSecret;
use age::{DecryptError, Decryptor, Encryptor, pq, x25519};
use rockpool_cluster::error::StartError;
use rockpool_text::{content_lines, decode_lossy, read_file};
use zeroize::Zeroizing;

use super::error::{MALFORMED_FILE_MESSAGE, backup_error, io_error, usage_error};

const RECIPIENTS_MAX: usize = 16;
const PUBLIC_KEY_PREFIX: &str = "age1";
const PRIVATE_KEY_PREFIX: &str = "AGE-SECRET-KEY-";

fn has_prefix(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

fn parse_public_key(key: &str) -> Option<Box<dyn age::Recipient>> {
    let key = key.to_ascii_lowercase();
    let classic = key.parse::<x25519::Recipient>().map(|key| Box::new(key) as Box<dyn age::Recipient>);
    classic.ok().or_else(|| Some(Box::new(key.parse::<pq::Recipient>().ok()?)))
}

/// The public keys that a backup is encrypted to. Without any, it is not encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recipients(Vec<String>);

impl Recipients {
    /// Validates public keys. No error repeats a key, which may be a private one given by mistake.
    pub(super) fn new(keys: Vec<String>) -> Result<Recipients, StartError> {
        if keys.len() > RECIPIENTS_MAX {
            return Err(usage_error(format!("a backup can be encrypted to at most {RECIPIENTS_MAX} keys")));
        }
        let recipients = Recipients(keys);
        // The library panics on an X25519 key of low order.
        std::panic::catch_unwind(|| recipients.encrypt(Vec::new())).map_err(|_| {
            usage_error("a public key is not usable; create another with `rockpool-node backup keygen`")
        })??;
        Ok(recipients)
    }

    /// Reads arguments that are each a public key, or a file with one on each line.
    pub fn from_arguments<'a>(arguments: impl Iterator<Item = &'a String>) -> Result<Recipients, StartError> {
        let mut keys = Vec::new();
        for argument in arguments {
            let is_key = |text| has_prefix(text, PUBLIC_KEY_PREFIX) || has_prefix(text, PRIVATE_KEY_PREFIX);
            if is_key(argument.trim()) && !Path::new(argument).exists() {
                keys.push(argument.trim().to_owned());
                continue;
            }
            let unreadable = |why: String| usage_error(format!("can't read a public key from {argument}: {why}"));
            let text = decode_lossy(&read_file(Path::new(argument)).map_err(|error| unreadable(error.to_string()))?);
            if content_lines(&text).next().is_none() {
                return Err(unreadable("the file has none".to_owned()));
            }
            keys.extend(content_lines(&text).map(|(_, line)| line.to_owned()));
        }
        if keys.iter().any(|key| has_prefix(key, PRIVATE_KEY_PREFIX)) {
            return Err(usage_error(
                "--encrypt-to was given a private key. Give the public one, which starts with age1, and keep the private \
                 one away from the nodes",
            ));
        }
        Recipients::new(keys)
    }

    pub fn keys(&self) -> &[String] {
        &self.0
    }

    pub(super) fn encrypts(&self) -> bool {
        !self.0.is_empty()
    }

    /// Encrypts a file's content, or returns it unchanged if there are no keys.
    pub(super) fn encrypt(&self, plaintext: Vec<u8>) -> Result<Vec<u8>, StartError> {
        if !self.encrypts() {
            return Ok(plaintext);
        }
        let plaintext = Zeroizing::new(plaintext);
        let keys = self.0.iter().map(|key| parse_public_key(key)).collect::<Option<Vec<_>>>().ok_or_else(|| {
            usage_error("a public key is malformed: expected a whole age key, which starts with age1, on one line")
        })?;
        let encryptor = Encryptor::with_recipients(keys.iter().map(AsRef::as_ref)).map_err(|_| {
            usage_error("post-quantum keys (age1pq1…) and X25519 keys can't be combined; use keys of one kind")
        })?;
        let encrypted = encryptor.wrap_output(Vec::new()).and_then(|mut writer| {
            writer.write_all(&plaintext)?;
            writer.finish()
        });
        encrypted.map_err(|error| StartError::Unfinished(format!("encryption failed: {error}")))
    }
}

/// The private keys that a command may decrypt with, each after its public key.
#[derive(Default)]
pub struct Identities(Vec<(String, Box<dyn age::Identity>)>);

impl Identities {
    /// Reads files with one private key on each line, as `backup keygen` and `age-keygen` write them.
    pub fn read<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Result<Identities, StartError> {
        let mut identities = Vec::<(String, Box<dyn age::Identity>)>::new();
        for path in paths {
            if has_prefix(&path.to_string_lossy(), PRIVATE_KEY_PREFIX) && !path.exists() {
                return Err(usage_error(
                    "--identity takes the name of a file, because arguments are visible to others",
                ));
            }
            let unreadable =
                |why: String| usage_error(format!("can't read a private key from {}: {why}", path.display()));
            let text = decode_lossy(&read_file(path).map_err(|error| unreadable(error.to_string()))?);
            let known = identities.len();
            for (number, line) in content_lines(&text).filter(|(_, line)| !has_prefix(line, PUBLIC_KEY_PREFIX)) {
                let key = Zeroizing::new(line.to_ascii_uppercase());
                identities.push(match (key.parse::<x25519::Identity>(), key.parse::<pq::Identity>()) {
                    (Ok(key), _) => (key.to_public().to_string(), Box::new(key)),
                    (_, Ok(key)) => (key.to_public().to_string(), Box::new(key)),
                    _ => return Err(unreadable(format!("line {number} is not a whole key ({PRIVATE_KEY_PREFIX}…)"))),
                });
            }
            if identities.len() == known {
                return Err(unreadable(format!("no line starts with {PRIVATE_KEY_PREFIX}; is it the public key?")));
            }
        }
        Ok(Identities(identities))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[doc(hidden)]
    pub fn public_keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(public, _)| public.as_str())
    }

    /// Decrypts the content of the file at `path`.
    pub(super) fn decrypt(&self, path: &Path, encrypted: &[u8]) -> Result<Vec<u8>, StartError> {
        if self.is_empty() {
            return Err(backup_error(path, "the file is encrypted; name the private key's file with --identity"));
        }
        let identities = self.0.iter().map(|(_, private)| private.as_ref());
        let mut plaintext = Vec::new();
        match Decryptor::new_buffered(encrypted).and_then(|decryptor| decryptor.decrypt(identities)) {
            Ok(mut reader) => {
                reader.read_to_end(&mut plaintext).map_err(|_| backup_error(path, MALFORMED_FILE_MESSAGE))?;
                Ok(plaintext)
            }
            Err(DecryptError::NoMatchingKeys) => {
                Err(backup_error(path, "the file is encrypted to another key; add that key's file with --identity"))
            }
            Err(_) => Err(backup_error(path, MALFORMED_FILE_MESSAGE)),
        }
    }
}

/// Writes a new post-quantum key pair to two files that do not exist yet.
pub fn generate_key_files(private: &Path, public: &Path) -> Result<(), StartError> {
    if let Some(taken) = [private, public].into_iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(backup_error(taken, "it exists, and backups may depend on it; choose another name"));
    }
    let identity = pq::Identity::generate();
    let private_text = Zeroizing::new(format!("{}\n", identity.to_string().expose_secret()));
    let public_text = format!("{}\n", identity.to_public());
    for (path, text, mode) in [(private, private_text.as_str(), 0o600), (public, public_text.as_str(), 0o644)] {
        let written = File::options().write(true).create_new(true).mode(mode).open(path).and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            File::open(std::path::absolute(path)?.with_file_name("."))?.sync_all()
        });
        written.map_err(io_error("write", path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recipients(arguments: &[&str]) -> Result<Recipients, String> {
        let arguments: Vec<_> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        Recipients::from_arguments(arguments.iter()).map_err(|error| error.to_string())
    }

    #[test]
    fn both_kinds_of_key_round_trip_and_mistakes_are_named_without_the_key() {
        let folder = tempfile::tempdir().unwrap();
        let [private, public, classic] = ["key", "key.pub", "classic"].map(|name| folder.path().join(name));
        generate_key_files(&private, &public).unwrap();
        assert!(generate_key_files(&private, &public).is_err());
        let identity = x25519::Identity::generate();
        let (secret, classic_public) = (identity.to_string(), identity.to_public().to_string());
        std::fs::write(&classic, format!("\u{feff}# created\r\n {}\r\n", secret.expose_secret())).unwrap();

        let public_file = public.to_str().unwrap();
        for (argument, right, wrong) in [(public_file, &private, &classic), (&classic_public, &classic, &private)] {
            let encrypted = recipients(&[argument]).unwrap().encrypt(b"rows".to_vec()).unwrap();
            let decrypt = |key| Identities::read([key].into_iter()).unwrap().decrypt(Path::new("file"), &encrypted);
            assert_eq!(decrypt(right).unwrap(), b"rows");
            assert!(decrypt(wrong).unwrap_err().to_string().contains("another key"));
        }
        for (arguments, words) in [
            (&[secret.expose_secret()][..], "a private key"),
            (&[private.to_str().unwrap()], "a private key"),
            (&[&classic_public[..40]], "malformed"),
            (&[&classic_public, public_file], "can't be combined"),
            (&["/dev/null"], "has none"),
        ] {
            let error = recipients(arguments).unwrap_err();
            assert!(error.contains(words) && !error.contains(PRIVATE_KEY_PREFIX), "{error}");
        }
        assert!(Identities::read([&public].into_iter()).is_err_and(|error| error.to_string().contains("public key")));
    }
}
