//! The caption and thumbnails of a file offer, which members see without fetching any file.

use bytes::Bytes;
use rockpool_proto::limits::{CAPTION_CHARS_MAX, THUMBNAIL_BYTES_MAX, THUMBNAILS_MAX};
use rockpool_proto::peer::v1 as wire;

const JPEG_MAGIC: [u8; 3] = [0xff, 0xd8, 0xff];

/// A caption and thumbnails within the protocol's limits. Comes from another device: sanitize before showing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OfferPreview {
    caption: String,
    thumbnails: Vec<(String, Bytes)>,
}

/// The reason why a caption or thumbnails cannot be part of an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PreviewError {
    #[error("a caption has at most {CAPTION_CHARS_MAX} characters, this one {0}: send the rest as a message")]
    CaptionLength(usize),
    #[error("an offer has at most {THUMBNAILS_MAX} thumbnails, of {THUMBNAIL_BYTES_MAX} bytes together")]
    ThumbnailSize,
    #[error("a thumbnail must be a JPEG image")]
    NotJpeg,
}

impl OfferPreview {
    /// Validates a caption, and thumbnails as pairs of a file name and a JPEG image.
    pub fn new(caption: String, thumbnails: Vec<(String, Bytes)>) -> Result<OfferPreview, PreviewError> {
        let chars = caption.chars().count();
        let bytes: usize = thumbnails.iter().map(|(name, jpeg)| name.len() + jpeg.len()).sum();
        if chars > CAPTION_CHARS_MAX {
            Err(PreviewError::CaptionLength(chars))
        } else if thumbnails.len() > THUMBNAILS_MAX || bytes > THUMBNAIL_BYTES_MAX {
            Err(PreviewError::ThumbnailSize)
        } else if !thumbnails.iter().all(|(_, jpeg)| jpeg.starts_with(&JPEG_MAGIC)) {
            Err(PreviewError::NotJpeg)
        } else {
            Ok(OfferPreview { caption, thumbnails })
        }
    }

    /// Returns the caption, which may be empty.
    pub fn caption(&self) -> &str {
        &self.caption
    }

    /// Returns each thumbnail's file name and image.
    pub fn thumbnails(&self) -> &[(String, Bytes)] {
        &self.thumbnails
    }

    pub(super) fn to_wire(&self) -> wire::OfferPreview {
        let thumbnails = self.thumbnails.iter().cloned().map(|(name, jpeg)| wire::Thumbnail { name, jpeg });
        wire::OfferPreview { caption: self.caption.clone(), thumbnails: thumbnails.collect() }
    }

    /// Decodes a preview. One beyond this version's limits reads as empty, so its files stay available and it expires.
    pub(super) fn from_wire(preview: wire::OfferPreview) -> OfferPreview {
        let thumbnails = preview.thumbnails.into_iter().map(|it| (it.name, it.jpeg)).collect();
        OfferPreview::new(preview.caption, thumbnails).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thumbnail(bytes: usize) -> (String, Bytes) {
        ("a".into(), JPEG_MAGIC.into_iter().chain(std::iter::repeat(0)).take(bytes - 1).collect())
    }

    #[test]
    fn limits_are_enforced_when_writing_and_reading() {
        let check = |chars, thumbnails| OfferPreview::new("🐚".repeat(chars), thumbnails).err();
        assert_eq!(check(CAPTION_CHARS_MAX, vec![thumbnail(THUMBNAIL_BYTES_MAX)]), None);
        assert_eq!(check(CAPTION_CHARS_MAX + 1, vec![]), Some(PreviewError::CaptionLength(CAPTION_CHARS_MAX + 1)));
        assert_eq!(check(0, vec![thumbnail(THUMBNAIL_BYTES_MAX), thumbnail(4)]), Some(PreviewError::ThumbnailSize));
        assert_eq!(check(0, vec![thumbnail(4); THUMBNAILS_MAX + 1]), Some(PreviewError::ThumbnailSize));
        assert_eq!(check(0, vec![("a.svg".into(), "<svg/>".into())]), Some(PreviewError::NotJpeg));

        let too_long = wire::OfferPreview { caption: "a".repeat(CAPTION_CHARS_MAX + 1), thumbnails: Vec::new() };
        assert_eq!(OfferPreview::from_wire(too_long), OfferPreview::default());
    }
}
