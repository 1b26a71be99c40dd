//! Serves the change feed over gRPC. `rockpool-sqlstore` decides what the events are; this module reads them at the
//! caller's pace, and keeps the history that a slow caller still needs.

mod holds;
mod partitions;
mod service;
mod stream;
mod wire;

pub use service::FeedService;
