//! The format of a device's backup: an [age](https://age-encryption.org/v1) file, encrypted with a passphrase.
//!
//! ```text
//!   "rockpool device backup 1\n"
//!   'F' name contents       one for each small file of the home
//!   'R' table key value     one for each row of the store
//!   'E'                     the end
//! ```
//!
//! Each field is a 4-byte big-endian length and that many bytes. The store is saved as rows, so a backup holds no
//! deleted text and does not depend on the database's file format.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;

use age::secrecy::SecretString;
use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor, Encryptor, scrypt};

use crate::store::Row;

const MAGIC: &[u8] = b"rockpool device backup ";
const VERSION: &[u8; 2] = b"1\n";
const FILE_TAG: u8 = b'F';
const ROW_TAG: u8 = b'R';
const END_TAG: u8 = b'E';
const FIELD_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// The scrypt cost, as a power of two: 256 MiB of memory. It is fixed, so that a small machine can restore the backup
/// of a fast one.
const WORK_FACTOR: u8 = 18;
/// The highest scrypt cost that a backup may demand: 1 GiB of memory.
const WORK_FACTOR_MAX: u8 = 20;

pub(super) enum Item {
    File { name: String, contents: Vec<u8> },
    Row(Row),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("is not a device's backup. `rockpool backup` makes one")]
    NotABackup,
    #[error("was made by a later version of rockpool: use that one")]
    LaterVersion,
    #[error("does not open with this passphrase")]
    WrongPassphrase,
    #[error("is damaged or incomplete. Copy it again, or use another backup")]
    Damaged,
    #[error("cannot be read: {0}")]
    Io(io::Error),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> ReadError {
        if error.raw_os_error().is_some() { ReadError::Io(error) } else { ReadError::Damaged }
    }
}

impl From<DecryptError> for ReadError {
    fn from(error: DecryptError) -> ReadError {
        match error {
            DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => ReadError::WrongPassphrase,
            DecryptError::InvalidHeader | DecryptError::UnknownFormat | DecryptError::NoMatchingKeys => {
                ReadError::NotABackup
            }
            DecryptError::Io(error) => error.into(),
            _ => ReadError::Damaged,
        }
    }
}

fn encrypt<W: Write>(to: W, passphrase: &str, work_factor: u8) -> io::Result<StreamWriter<W>> {
    let mut recipient = scrypt::Recipient::new(SecretString::from(passphrase));
    recipient.set_work_factor(work_factor);
    let encryptor = Encryptor::with_recipients([&recipient as &dyn age::Recipient].into_iter());
    encryptor.map_err(io::Error::other)?.wrap_output(to)
}

/// For `tests/fuzz`: encrypts any bytes into `file` at the lowest cost, and returns whether they unpack into `folder`.
#[doc(hidden)]
pub fn restore_plaintext(plaintext: &[u8], file: &Path, folder: &Path) -> io::Result<bool> {
    let mut stream = encrypt(File::create(file)?, "fuzz", 1)?;
    stream.write_all(plaintext)?;
    stream.finish()?;
    Ok(ArchiveReader::new(File::open(file)?, "fuzz").is_ok_and(|archive| super::unpack(archive, file, folder).is_ok()))
}

pub(super) struct ArchiveWriter<W: Write>(StreamWriter<BufWriter<W>>);

impl<W: Write> ArchiveWriter<W> {
    pub(super) fn new(to: W, passphrase: &str) -> io::Result<ArchiveWriter<W>> {
        let mut stream = encrypt(BufWriter::new(to), passphrase, WORK_FACTOR)?;
        stream.write_all(&[MAGIC, VERSION].concat())?;
        Ok(ArchiveWriter(stream))
    }

    pub(super) fn add_file(&mut self, name: &str, contents: &[u8]) -> io::Result<()> {
        self.add(FILE_TAG, &[name.as_bytes(), contents])
    }

    pub(super) fn add_row(&mut self, table: &str, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.add(ROW_TAG, &[table.as_bytes(), key, value])
    }

    pub(super) fn finish(mut self) -> io::Result<W> {
        self.add(END_TAG, &[])?;
        self.0.finish()?.into_inner().map_err(io::IntoInnerError::into_error)
    }

    fn add(&mut self, tag: u8, fields: &[&[u8]]) -> io::Result<()> {
        self.0.write_all(&[tag])?;
        for field in fields {
            let length = u32::try_from(field.len()).ok().filter(|length| *length <= FIELD_BYTES_MAX);
            self.0.write_all(&length.ok_or(ErrorKind::FileTooLarge)?.to_be_bytes())?;
            self.0.write_all(field)?;
        }
        Ok(())
    }
}

pub(super) struct ArchiveReader<R: Read>(StreamReader<BufReader<R>>);

impl<R: Read> ArchiveReader<R> {
    pub(super) fn new(from: R, passphrase: &str) -> Result<ArchiveReader<R>, ReadError> {
        let mut identity = scrypt::Identity::new(SecretString::from(passphrase));
        identity.set_max_work_factor(WORK_FACTOR_MAX);
        let decryptor = Decryptor::new_buffered(BufReader::new(from))?;
        let mut archive = ArchiveReader(decryptor.decrypt([&identity as &dyn age::Identity].into_iter())?);
        if archive.read_array::<{ MAGIC.len() }>()? != MAGIC {
            return Err(ReadError::NotABackup);
        }
        if archive.read_array()? == *VERSION { Ok(archive) } else { Err(ReadError::LaterVersion) }
    }

    /// Returns the next item, or `None` once the whole backup has been read and authenticated.
    pub(super) fn next_item(&mut self) -> Result<Option<Item>, ReadError> {
        match self.read_array()? {
            [FILE_TAG] => Ok(Some(Item::File { name: self.read_text()?, contents: self.read_field()? })),
            [ROW_TAG] => Ok(Some(Item::Row(Row {
                table: self.read_text()?,
                key: self.read_field()?,
                value: self.read_field()?,
            }))),
            [END_TAG] if self.0.read(&mut [0])? == 0 => Ok(None),
            _ => Err(ReadError::Damaged),
        }
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }

    fn read_field(&mut self) -> Result<Vec<u8>, ReadError> {
        let (length, mut field) = (u32::from_be_bytes(self.read_array()?), Vec::new());
        (&mut self.0).take(length.min(FIELD_BYTES_MAX).into()).read_to_end(&mut field)?;
        if field.len() == length as usize { Ok(field) } else { Err(ReadError::Damaged) }
    }

    fn read_text(&mut self) -> Result<String, ReadError> {
        String::from_utf8(self.read_field()?).map_err(|_| ReadError::Damaged)
    }
}
