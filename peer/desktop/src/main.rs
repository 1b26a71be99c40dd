//! `rockpool-desktop`: a window, a tray icon and notifications around `rockpool web`.
//!
//! ```text
//!   rockpool-desktop ── starts or finds ──> rockpool web ── HTTP ──> the page, in WebKitGTK
//!      │        └── daemon.sock: events, paths of downloads                │
//!      └───────────────── window.rockpoolDesktop (see `ipc`) ──────────────┘
//! ```
//!
//! The app has no protocol code and reads no keys. Only [`ui`] uses GTK. What it shows and allows is decided by
//! [`inbox`], [`supervisor`], [`navigation`], [`ipc`] and [`downloads`].

mod autostart;
mod cli;
mod downloads;
mod error;
mod home;
mod inbox;
mod instance;
mod ipc;
mod link;
mod local_api;
mod navigation;
mod notification;
mod pool_event;
mod server;
mod settings;
mod spoilers;
mod supervisor;
mod ui;

use std::process::ExitCode;

fn main() -> ExitCode {
    match cli::run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error::log(&error.message);
            ExitCode::from(error.kind as u8)
        }
    }
}
