//! Integration tests of daemons, links and files, in one binary to save link time.

#![cfg(unix)]

mod commands;
mod hub;
mod killed;
mod links;
mod pty;
mod receiving;
mod two_daemons;
