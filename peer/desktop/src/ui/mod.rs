//! The drivers that use GTK, WebKitGTK and the session bus. All of them run on the main thread.

mod app;
mod cluster_lookup;
mod dialogs;
mod event;
mod icon;
mod launcher;
mod notifier;
mod page;
mod tray;
mod window;

pub(crate) use app::run;
pub(crate) use notifier::report_failed_start;

use crate::error::{Error, Result};

pub(crate) fn connect_to_display() -> Result<()> {
    gtk::glib::set_application_name("Rockpool");
    gtk::init().map_err(|_| {
        let named =
            ["WAYLAND_DISPLAY", "DISPLAY"].iter().find_map(|name| std::env::var(name).ok().filter(|it| !it.is_empty()));
        let cause = match named {
            Some(display) => format!("cannot open the display {display}"),
            None => "there is no display: neither $DISPLAY nor $WAYLAND_DISPLAY is set".to_owned(),
        };
        Error::unavailable(format!(
            "{cause}. Start the app in a desktop session, or use \"rockpool open\" or \"rockpool web\" in this terminal"
        ))
    })
}
