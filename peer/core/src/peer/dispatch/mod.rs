//! Routes each kind of input to the peer's parts, and passes on what they return.

mod advance;
mod cluster;
mod commands;
mod commits;
mod contexts;
mod entries;
mod frames;
mod parcels;
mod signals;
mod tunnels;
