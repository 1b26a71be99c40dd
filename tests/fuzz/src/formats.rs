//! Fuzz targets for a device's standalone parsers: file manifests, pictures, invites, SDP descriptions and ICE candidates.

use bytes::Bytes;
use rockpool_device::client::{Invite, ServerAddress};
use rockpool_device::operations::account::parse_recovery_key;
use rockpool_device::operations::pictures;
use rockpool_peer_core::names::folder_name;
use rockpool_peer_core::signal::fingerprint_of_sdp;
use rockpool_peer_core::{FileName, Item, ItemKind, Manifest, Root};

/// Fuzzes a manifest with a correct root hash. An accepted manifest must contain no path traversal or terminal control
/// characters.
pub(crate) fn fuzz_manifests(input: &[u8]) -> bool {
    let Ok(manifest) = Manifest::decode(Root::of(input), Bytes::copy_from_slice(input)) else { return false };
    for item in manifest.items() {
        assert!(item.mode() <= 0o777 && item.stored_bytes() <= item.size_bytes());
        assert!(!item.display_path().contains(char::is_control));
        for name in item.path.iter().map(FileName::as_bytes) {
            assert!(!matches!(name, b"" | b"." | b"..") && !name.contains(&b'/') && !name.contains(&0));
            assert!(!folder_name(&String::from_utf8_lossy(name)).starts_with(['.', '-']));
        }
    }
    manifest.not_portable();
    assert_eq!(
        Manifest::new(manifest.items().to_vec()).expect("an accepted manifest can be rebuilt").root(),
        manifest.root()
    );
    true
}

pub(crate) fn manifest_seeds() -> Vec<Vec<u8>> {
    let item = |path: &str| {
        let kind = ItemKind::File { size_bytes: 40_000, root: Root::of(b"x"), zero_bytes: 16_384, mode: 0o644 };
        Item { path: path.split('/').map(FileName::from).collect(), kind }
    };
    let offers =
        [["a", "b/c", "b/d/e"], [".profile", "CON", "caf\u{e9}\u{202e}: "], ["README", "readme", "x\u{200d}y"]];
    offers
        .map(|paths| Manifest::new(paths.map(item).into()).expect("the file names are valid").encoded().to_vec())
        .into()
}

/// Fuzzes the JPEG filter. What it keeps must be no longer than the input, and pass the filter unchanged.
pub(crate) fn fuzz_pictures(input: &[u8]) -> bool {
    let Some(kept) = pictures::sanitize(input) else { return false };
    assert!(kept.len() <= input.len());
    assert_eq!(pictures::sanitize(&kept).as_ref(), Some(&kept));
    true
}

pub(crate) fn picture_seeds() -> Vec<Vec<u8>> {
    let segment = |marker: u8, payload: &[u8]| [&[0xff, marker, 0, payload.len() as u8 + 2][..], payload].concat();
    let scan = [segment(0xda, &[1, 1, 0, 0, 0, 0]), vec![7, 0xff, 0, 0xff, 0xd1, 7, 0xff]].concat();
    let (exif, table) = (segment(0xe1, b"Exif"), segment(0xdb, &[0, 1, 2]));
    let picture = |frame_marker: u8| {
        let frame = segment(frame_marker, &[8, 0, 16, 1, 0, 1, 1, 0x11, 0]);
        let parts: [&[u8]; 8] = [&[0xff, 0xd8], &exif, &table, &frame, &scan, &exif, &scan, &[0xff, 0xd9]];
        parts.concat()
    };
    vec![picture(0xc0), picture(0xc2)]
}

/// Fuzzes the readers of pasted text. An accepted address or invite must read the same after it is printed.
pub(crate) fn fuzz_pasted_text(input: &[u8]) -> bool {
    let text = rockpool_text::decode_lossy(input);
    let _ = (rockpool_text::fold(&text), parse_recovery_key(&text));
    if let Ok(invite) = Invite::parse(&text) {
        assert_eq!(Invite::parse(&invite.link()).map(|again| again.ticket), Ok(invite.ticket));
    }
    let Ok(address) = text.parse::<ServerAddress>() else { return false };
    assert_eq!(address.to_string().parse::<ServerAddress>().map(|again| again.fingerprint), Ok(address.fingerprint));
    true
}

pub(crate) fn pasted_seeds() -> Vec<Vec<u8>> {
    // The code of an invite whose bytes are all zero, with its checksum.
    let (fingerprint, code) = ("ab".repeat(32), "A".repeat(85) + "E0A");
    let mail =
        format!("\u{feff}Join: <https://h/?cluster=my–node:7400/{fingerprint},acc=\r\n> ount%23/invite/{code}>.");
    let address = format!("rockpool://[::1]:7400/#{fingerprint}/invite/{code}");
    vec![mail.into_bytes(), address.encode_utf16().flat_map(u16::to_le_bytes).collect()]
}

/// Fuzzes the parsers of a session description, its fingerprint and its ICE candidate lines.
pub(crate) fn fuzz_sdp(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    for line in text.lines().filter_map(|line| line.strip_prefix("a=candidate:")) {
        let _ = rtc_ice::candidate::unmarshal_candidate(line).map(|candidate| candidate.marshal());
    }
    let read = rockpool_link::Description::parse(text);
    fingerprint_of_sdp(text).is_some() && read.is_ok()
}

/// Returns an SDP description whose certificate fingerprint is all `07` bytes.
pub(crate) fn sample_sdp() -> String {
    format!(
        "v=0\r\no=- 1 2 IN IP4 0.0.0.0\r\ns=-\r\nb=AS:30\r\nt=0 0\r\nr=7d 1h 0 25h\r\nz=2882844526 -1h\r\n\
         a=fingerprint:sha-256 {}\r\na=group:BUNDLE 0\r\nm=application 9 UDP/DTLS/SCTP webrtc-datachannel\r\n\
         c=IN IP4 0.0.0.0\r\na=mid:0\r\na=ice-ufrag:abcd\r\na=ice-pwd:0123456789abcdefghijkl\r\n\
         a=candidate:1 1 udp 2130706431 192.0.2.1 5000 typ host\r\n\
         a=candidate:2 1 tcp 16 2001:db8::1 9 typ srflx raddr :: rport 1 tcptype active\r\n",
        ["07"; 32].join(":")
    )
}

pub(crate) fn sdp_seeds() -> Vec<Vec<u8>> {
    vec![sample_sdp().into_bytes()]
}
