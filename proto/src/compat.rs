//! Traits that generated types had in earlier releases. prost derives neither for a type that holds a list of messages.

use std::hash::{Hash, Hasher};

use prost::Message;

use crate::engine::v1::StateMeta;
use crate::peer::v1::commit_content::Act;
use crate::peer::v1::{CommitContent, FileOffer};

/// Equal values have equal encodings, as long as the type holds no map and no float.
macro_rules! hash_by_encoding {
    ($($name:ident),*) => {$(
        impl Eq for $name {}

        impl Hash for $name {
            fn hash<H: Hasher>(&self, state: &mut H) {
                let mut bytes = Vec::new();
                // It fails only for a buffer that cannot grow.
                let _ = self.encode(&mut bytes);
                bytes.hash(state);
            }
        }
    )*};
}

hash_by_encoding!(StateMeta, CommitContent, FileOffer, Act);

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn hashes_follow_the_content() {
        let hasher = RandomState::new();
        let hash = |file_count| hasher.hash_one(FileOffer { file_count, ..FileOffer::default() });
        assert_eq!(hash(1), hash(1));
        assert_ne!(hash(1), hash(2));
    }
}
