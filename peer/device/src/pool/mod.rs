//! An open pool: the core state machine with its clock, API callers and cluster connection.
//!
//! ```text
//!   cluster <----> +----------+ -- Work ----> the driver: WebRTC, the store, files
//!   callers <----> | OpenPool | <-- Input --
//!                  +----------+
//! ```
//!
//! A driver runs one loop. It waits on [`OpenPool::wait`], API calls and its own I/O, and after each executes
//! everything that [`OpenPool::poll_work`] returns. All protocol decisions are made in `rockpool-peer-core`.
//!
//! | file | |
//! |---|---|
//! | `open`, `machine`, `environment` | passing inputs to the state machine and handling its outputs |
//! | `port`, `cluster` | the cluster connection and its events |
//! | `pipes` | carries links through the cluster where WebRTC finds no path |
//! | `upgrade` | follows a `pool upgrade` |
//! | `recovery`, `recovery_watch` | the wait or the fork after a restore of the cluster |
//! | `calls`, `conversation`, `stored`, `live`, `votes`, `naming` | request handlers |
//! | `delivery` | delivery marks, read marks and typing indicators |
//! | `previews`, `whisper_threads`, `moderation` | captions and thumbnails; whispers by person; blocking and muting |
//! | `warnings` | stores the warnings that no subscriber has received |
//! | `stored_pool` | reads a pool that is not open |
//! | `refusal` | the state machine's refusals as API errors |
//! | `events`, `view`, `paths`, `map`, `contacts`, `own_devices`, `transfers` | events and views for the user |
//! | `caller`, `lines`, `api_clients`, `broadcast_clients` | API clients and their queues |
//! | `downloads`, `download_views` | the download manager's callers, list and errors |
//! | `file_lists`, `offer_versions` | an offer's files; past offers and their versions |
//! | `followed` | the offers whose changes go out unasked |
//! | `withdrawing` | ending offers, also those of the user's other devices |
//! | `uploads`, `transfer_settings` | who fetches from this device; rate limits and accepted devices |
//! | `accepting` | which offers of accepted devices to download |
//! | `mirror`, `mirror_plan`, `mirror_pass` | downloads all offers within a disk limit, to serve them |
//! | `board`, `board_watchers`, `svg` | the board: requests, long polling, export |

mod accepting;
mod api_clients;
mod board;
mod board_watchers;
mod broadcast_clients;
pub mod caller;
mod calls;
mod cluster;
mod contacts;
mod conversation;
mod delivery;
mod displaced;
mod download_views;
mod downloads;
mod environment;
mod events;
mod file_lists;
mod followed;
pub mod lines;
mod live;
mod machine;
mod map;
mod mirror;
mod mirror_pass;
mod mirror_plan;
mod moderation;
mod naming;
mod network;
mod offer_versions;
mod open;
mod own_devices;
mod parcels;
mod paths;
mod pipes;
mod port;
mod previews;
mod queries;
mod reachability;
mod recovery;
mod recovery_watch;
mod refusal;
mod relay_policy;
mod replacing;
mod shared_files;
mod shared_settings;
mod stored;
mod stored_pool;
mod svg;
mod timeline;
mod transfer_settings;
pub mod transfers;
mod upgrade;
mod uploads;
pub mod view;
mod votes;
mod warnings;
mod whisper_threads;
mod withdrawing;

pub use caller::{Call, Caller, SendStatus};
pub use calls::FileRequest;
pub use downloads::Downloads;
#[doc(hidden)]
pub use environment::Environment;
#[doc(hidden)]
pub use events::approximate_duration;
#[doc(hidden)]
pub use mirror_pass::MirrorPass;
pub use offer_versions::EarlierDownload;
pub use open::{CloseReason, OpenOptions, OpenPool, Work};
pub use paths::LinkPath;
pub use port::{ClusterConnection, ClusterPort, ClusterReply, connect_to_cluster};
#[doc(hidden)]
pub use stored_pool::MailboxDues;
pub use stored_pool::StoredPool;

#[doc(hidden)]
pub use crate::aliases::pool::*;
