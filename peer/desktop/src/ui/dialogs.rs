//! Native dialogs: picking files, saving what the page downloads, and permission to record.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use gtk::prelude::*;
use gtk::{ApplicationWindow, FileChooserAction, FileChooserNative, ResponseType, glib};
use webkit2gtk::{
    DeviceInfoPermissionRequest, PermissionRequest, PermissionRequestExt as _, UserMediaPermissionRequest,
    UserMediaPermissionRequestExt as _,
};

/// Returns no paths if the user cancels.
pub(super) async fn pick(parent: &ApplicationWindow, folder: bool) -> Vec<PathBuf> {
    let (title, action) = match folder {
        true => ("Share a folder", FileChooserAction::SelectFolder),
        false => ("Share files", FileChooserAction::Open),
    };
    let chooser = FileChooserNative::new(Some(title), Some(parent), action, Some("_Share"), None);
    chooser.set_select_multiple(true);
    chooser.set_modal(true);
    if chooser.run_future().await == ResponseType::Accept { chooser.filenames() } else { Vec::new() }
}

/// Asks where to save a file that the page made, such as the recovery key. WebKit waits for the answer.
pub(super) fn choose_destination(parent: &ApplicationWindow, suggested: &Path) -> Option<PathBuf> {
    let chooser = FileChooserNative::new(Some("Save"), Some(parent), FileChooserAction::Save, None, None);
    chooser.set_do_overwrite_confirmation(true);
    chooser.set_current_folder(glib::user_special_dir(glib::UserDirectory::Downloads).unwrap_or_else(glib::home_dir));
    chooser.set_current_name(&suggested.file_name()?.to_string_lossy());
    (chooser.run() == ResponseType::Accept).then(|| chooser.filename())?
}

/// Answers the page's permission requests. Recording needs the user's consent, which lasts until the app quits for a
/// microphone or camera. Everything else is denied.
#[derive(Clone, Default)]
pub(super) struct Permissions {
    granted: Rc<RefCell<BTreeSet<&'static str>>>,
}

impl Permissions {
    pub(super) async fn decide(self, parent: ApplicationWindow, request: PermissionRequest) {
        let allowed = match request.downcast_ref::<UserMediaPermissionRequest>() {
            Some(media) => match (media.is_for_audio_device(), media.is_for_video_device()) {
                (true, true) => self.ask_once(&parent, "microphone and camera").await,
                (true, false) => self.ask_once(&parent, "microphone").await,
                (false, true) => self.ask_once(&parent, "camera").await,
                (false, false) => ask(&parent, "screen").await,
            },
            None => request.is::<DeviceInfoPermissionRequest>() && !self.granted.borrow().is_empty(),
        };
        if allowed { request.allow() } else { request.deny() }
    }

    async fn ask_once(&self, parent: &ApplicationWindow, device: &'static str) -> bool {
        let was_granted = self.granted.borrow().contains(device);
        if !was_granted && !ask(parent, device).await {
            return false;
        }
        self.granted.borrow_mut().insert(device);
        true
    }
}

async fn ask(parent: &ApplicationWindow, device: &str) -> bool {
    let question = format!("Let Rockpool use your {device}?");
    let (flags, kind) = (gtk::DialogFlags::MODAL, gtk::MessageType::Question);
    let dialog = gtk::MessageDialog::new(Some(parent), flags, kind, gtk::ButtonsType::None, &question);
    dialog.add_buttons(&[("_Deny", ResponseType::Reject), ("_Allow", ResponseType::Accept)]);
    let response = dialog.run_future().await;
    dialog.close();
    response == ResponseType::Accept
}
