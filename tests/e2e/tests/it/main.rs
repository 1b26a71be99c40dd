//! Real processes. One program for all of them: linking is what a test program costs.

mod abuse;
mod accounts;
mod architecture;
mod backup;
mod circles;
mod clients;
mod conversation;
mod documents;
mod folders;
mod isolation;
mod kept;
mod ledgers;
mod lists;
mod live;
mod nat;
mod operator;
mod people;
mod pgbench;
mod setup;
mod sql;
