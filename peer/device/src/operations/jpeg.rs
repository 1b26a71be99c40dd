//! Checks a picture's size and removes its metadata, without decoding it (ITU-T T.81, annex B).

use rockpool_proto::limits::{PICTURE_BYTES_MAX, PICTURE_SIDE_MAX};

const START_OF_IMAGE: [u8; 2] = [0xff, 0xd8];
const END_OF_IMAGE: u8 = 0xd9;
const START_OF_SCAN: u8 = 0xda;

/// Returns the segments that a decoder needs, or `None` unless the bytes are a whole JPEG within the limits.
pub(super) fn sanitize(jpeg: &[u8]) -> Option<Vec<u8>> {
    let mut rest = jpeg.strip_prefix(&START_OF_IMAGE)?;
    let (mut kept, mut has_frame, mut has_scan) = (START_OF_IMAGE.to_vec(), false, false);
    loop {
        let (marker, length) = match *rest {
            [0xff, 0xff, ..] => {
                rest = &rest[1..];
                continue;
            }
            [0xff, END_OF_IMAGE, ..] => break,
            [0xff, marker, high, low, ..] => (marker, usize::from(u16::from_be_bytes([high, low]))),
            _ => return None,
        };
        let payload = rest.get(4..2 + length)?;
        let mut end = 2 + length;
        match marker {
            // The frame header of a baseline, extended or progressive image.
            0xc0..=0xc2 if !has_frame && has_allowed_size(payload) => has_frame = true,
            START_OF_SCAN if has_frame => {
                end += rest[end..].windows(2).position(is_marker_after_scan)?;
                has_scan = true;
            }
            // Huffman and quantization tables, the restart interval, and Adobe's colour transform.
            0xc4 | 0xdb | 0xdd | 0xee => {}
            // Application data, such as Exif, and comments.
            0xe0..=0xef | 0xfe => {
                rest = &rest[end..];
                continue;
            }
            _ => return None,
        }
        kept.extend_from_slice(&rest[..end]);
        rest = &rest[end..];
    }
    kept.extend([0xff, END_OF_IMAGE]);
    (has_scan && kept.len() <= PICTURE_BYTES_MAX).then_some(kept)
}

fn has_allowed_size(frame_header: &[u8]) -> bool {
    let is_allowed = |high, low| (1..=PICTURE_SIDE_MAX).contains(&u16::from_be_bytes([high, low]));
    matches!(*frame_header, [_precision, a, b, c, d, ..] if is_allowed(a, b) && is_allowed(c, d))
}

/// Within a scan, 0xff is followed by a stuffed zero or a restart marker.
fn is_marker_after_scan(pair: &[u8]) -> bool {
    pair[0] == 0xff && !matches!(pair[1], 0 | 0xd0..=0xd7 | 0xff)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(marker: u8, payload: &[u8]) -> Vec<u8> {
        [&[0xff, marker][..], &(payload.len() as u16 + 2).to_be_bytes()[..], payload].concat()
    }

    /// Builds a JPEG of two scans, with `extra` before the frame and between the scans.
    fn jpeg(side: u16, scan_bytes: usize, extra: &[u8]) -> Vec<u8> {
        let [high, low] = side.to_be_bytes();
        let frame = segment(0xc2, &[8, high, low, high, low, 1, 1, 0x11, 0]);
        let scan =
            [segment(START_OF_SCAN, &[1, 1, 0, 0, 0, 0]), vec![0xff, 0, 0xff, 0xd1], vec![7; scan_bytes]].concat();
        let parts: [&[u8]; 7] = [&START_OF_IMAGE, extra, &frame, &scan, extra, &scan, &[0xff, END_OF_IMAGE]];
        parts.concat()
    }

    #[test]
    fn metadata_and_trailing_bytes_are_removed() {
        let metadata = [segment(0xe1, b"Exif\0\0 52N 13E \xff\xd9"), segment(0xfe, b"at home")].concat();
        let photo = [jpeg(512, 9, &metadata), b"a video".to_vec()].concat();
        assert_eq!(sanitize(&photo), Some(jpeg(512, 9, &[])));
    }

    #[test]
    fn picture_beyond_the_limits_is_rejected() {
        let second_frame = segment(0xc0, &[8, 0, 1, 0, 1, 1, 1, 0x11, 0]);
        for bad in [jpeg(513, 9, &[]), jpeg(0, 9, &[]), jpeg(8, PICTURE_BYTES_MAX / 2, &[]), jpeg(8, 9, &second_frame)]
        {
            assert_eq!(sanitize(&bad), None);
        }
        assert_eq!(sanitize(b"<svg onload='alert(1)'/>"), None);
    }

    #[test]
    fn cut_picture_is_rejected_and_damaged_one_never_grows() {
        let whole = jpeg(8, 9, &segment(0xe1, b"Exif"));
        for at in 0..whole.len() {
            assert_eq!(sanitize(&whole[..at]), None);
            for byte in 0..=u8::MAX {
                let mut damaged = whole.clone();
                damaged[at] = byte;
                assert!(sanitize(&damaged).is_none_or(|kept| kept.len() <= whole.len()));
            }
        }
    }
}
