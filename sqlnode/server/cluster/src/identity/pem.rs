//! PEM encoding, with any label.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use rockpool_text::{decode_lossy, trimmed_lines};
use zeroize::Zeroizing;

use super::folder::read_small_file;
use crate::error::StartError;

pub(super) const CERTIFICATE: &str = "CERTIFICATE";
pub(super) const PRIVATE_KEY: &str = "PRIVATE KEY";

pub(super) fn der_to_pem(label: &str, der: &[u8]) -> String {
    let text = BASE64.encode(der);
    let mut pem = format!("-----BEGIN {label}-----\n");
    for line in text.as_bytes().chunks(64) {
        pem.push_str(std::str::from_utf8(line).expect("base64 is ASCII"));
        pem.push('\n');
    }
    pem.push_str(&format!("-----END {label}-----\n"));
    pem
}

/// Decodes all blocks with this label. Returns `None` if one is damaged.
pub(super) fn decode_blocks(text: &str, label: &str) -> Option<Vec<Vec<u8>>> {
    let decode = |rest: &str| {
        let body = Zeroizing::new(rest.split_once("-----END")?.0.split_whitespace().collect::<String>());
        BASE64.decode(&*body).ok()
    };
    text.split(&format!("-----BEGIN {label}-----")).skip(1).map(decode).collect()
}

pub(super) fn damaged_file(path: &Path) -> StartError {
    StartError::Damaged {
        path: path.to_owned(),
        reason: "the file is missing or damaged; restore it from a copy, or join again with an empty folder".to_owned(),
    }
}

pub(super) fn read_text(path: &Path) -> Result<Zeroizing<String>, StartError> {
    read_small_file(path)?.map(Zeroizing::new).ok_or_else(|| damaged_file(path))
}

/// Reads a file's blocks with this label: the first, and the others.
pub(super) fn read_blocks(path: &Path, label: &str) -> Result<(Vec<u8>, Vec<Vec<u8>>), StartError> {
    let mut blocks = decode_blocks(&read_text(path)?, label).unwrap_or_default().into_iter();
    Ok((blocks.next().ok_or_else(|| damaged_file(path))?, blocks.collect()))
}

/// Converts a PEM file to UTF-8 without indentation or byte order marks, which also occur where files were concatenated.
pub fn normalize_pem(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let text = decode_lossy(bytes);
    let mut pem = Zeroizing::new(Vec::with_capacity(text.len() + 1));
    trimmed_lines(&text).for_each(|line| pem.extend(line.bytes().chain(*b"\n")));
    pem
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::CertificateDer;
    use rustls_pki_types::pem::PemObject as _;

    use super::*;

    #[test]
    fn concatenated_files_from_windows_give_every_certificate() {
        let chain = "\u{feff}-----BEGIN CERTIFICATE-----\r\n  AQID \r\n-----END CERTIFICATE-----\r\n".repeat(2);
        for bytes in [Vec::from_iter(chain.encode_utf16().flat_map(u16::to_le_bytes)), chain.into_bytes()] {
            let pem = normalize_pem(&bytes);
            let read = Vec::from_iter(CertificateDer::pem_slice_iter(&pem).map(|it| it.unwrap().to_vec()));
            assert_eq!(read, [[1, 2, 3]; 2]);
        }
    }
}
