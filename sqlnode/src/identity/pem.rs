//! Reads PEM files that an operator has saved with any editor.

use rockpool_text::{decode_lossy, trimmed_lines};
use zeroize::Zeroizing;

/// Converts a PEM file to UTF-8 without indentation or byte order marks, which also occur where files were concatenated.
pub(crate) fn normalize_pem(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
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
