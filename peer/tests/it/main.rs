//! Daemons, links and files. One program for all of them: linking is what a test program costs.

mod commands;
mod hub;
mod killed;
mod links;
mod pty;
mod receiving;
mod two_daemons;
