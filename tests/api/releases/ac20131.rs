//! What ac20131 promised and 7527a4e lacked. The record of 7527a4e covers the rest.

use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};

fn traits()
where
    rockpool_peer::files::Download: UnwindSafe,
    rockpool_proto::engine::v1::StateMeta: Eq + Hash,
    rockpool_proto::peer::v1::CommitContent: Eq + Hash,
    rockpool_proto::peer::v1::FileOffer: Eq + Hash,
    rockpool_proto::peer::v1::commit_content::Act: Eq + Hash,
    rockpool_sql::SessionState: RefUnwindSafe + UnwindSafe,
{
}
