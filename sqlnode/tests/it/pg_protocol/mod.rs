//! Tests of the PostgreSQL listener, using third-party drivers and raw protocol messages.

mod copy;
mod cursors;
mod databases;
mod encodings;
mod extended;
mod interruption;
mod limits;
mod locks;
mod login;
mod notifications;
mod raw_messages;
mod schema_jobs;
mod schema_objects;
mod scripts;
mod streaming;
mod support;
mod system_time;
mod transactions;
