//! Hands links, files and folders to the desktop's default programs.

use std::path::{Path, PathBuf};

use gtk::prelude::*;
use gtk::{gdk, gio};

use crate::downloads::Action;
use crate::error::{Error, Result};

const FILE_MANAGER: &str = "org.freedesktop.FileManager1";
const FILE_MANAGER_TIMEOUT_MS: i32 = 10_000;

/// `what` names the target in an error.
pub(super) async fn open_uri(uri: &str, what: &str) -> Result<()> {
    let context = gdk::Display::default().and_then(|display| display.app_launch_context());
    let opened = gio::AppInfo::launch_default_for_uri_future(uri, context.as_ref()).await;
    opened.map_err(|error| Error::unavailable(format!("cannot open {what}: {}", error.message())))
}

pub(super) async fn perform(action: Action) -> Result<()> {
    match action {
        Action::Open(path) => open_path(&path).await,
        Action::Select(paths) => select(&paths).await,
        Action::SelectInstead(path) => {
            select(&[path]).await?;
            Err(Error::invalid("a file of this kind could run a program. Open it from its folder if you trust it"))
        }
    }
}

async fn open_path(path: &Path) -> Result<()> {
    open_uri(&gio::File::for_path(path).uri(), &path.display().to_string()).await
}

/// Selects files in the file manager, or opens their folder if it lacks the D-Bus interface for that.
async fn select(paths: &[PathBuf]) -> Result<()> {
    let uris: Vec<String> = paths.iter().map(|path| gio::File::for_path(path).uri().into()).collect();
    if let Ok(bus) = gio::bus_get_future(gio::BusType::Session).await {
        let (object, arguments) = ("/org/freedesktop/FileManager1", (uris, "").to_variant());
        let (flags, timeout) = (gio::DBusCallFlags::NONE, FILE_MANAGER_TIMEOUT_MS);
        let call = bus.call_future(
            Some(FILE_MANAGER),
            object,
            FILE_MANAGER,
            "ShowItems",
            Some(&arguments),
            None,
            flags,
            timeout,
        );
        if call.await.is_ok() {
            return Ok(());
        }
    }
    open_path(paths.first().and_then(|path| path.parent()).unwrap_or(Path::new("/"))).await
}
