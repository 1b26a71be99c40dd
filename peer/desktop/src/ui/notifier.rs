//! Shows notifications through the desktop's notification server, without blocking the main loop.

use std::cell::RefCell;
use std::rc::Rc;

use gtk::{gio, glib};
use notify_rust::{Hint, NotificationHandle, NotificationResponse};

use super::event::{AppEvent, Events};
use crate::error::{self, Error};
use crate::notification::Notification;

/// The name of the icon and of the desktop entry.
const APP_ID: &str = "rockpool-desktop";

/// Shows one notification at a time: each replaces the one before. A click on it shows the window.
pub(super) struct Notifier {
    events: Events,
    shown: Rc<RefCell<Option<Rc<NotificationHandle>>>>,
    /// The task that shows the notification and then waits for a click.
    task: Option<glib::JoinHandle<()>>,
}

impl Notifier {
    pub(super) fn new(events: Events) -> Notifier {
        Notifier { events, shown: Rc::default(), task: None }
    }

    pub(super) fn show(&mut self, notification: Notification) {
        let (events, shown) = (self.events.clone(), self.shown.clone());
        self.replace_task(async move {
            let Ok(mut request) = gio::spawn_blocking(move || request_for_server(&notification)).await else { return };
            request.action("default", "Show").hint(Hint::Category("im.received".into()));
            request.sound_name("message-new-instant").id(shown.borrow().as_ref().map_or(0, |handle| handle.id()));
            let handle = match request.show_async().await {
                Ok(handle) => Rc::new(handle),
                Err(cause) => return error::log(&format!("cannot show a notification: {cause}")),
            };
            shown.replace(Some(handle.clone()));
            let on_response = |response: &NotificationResponse| {
                if !matches!(response, NotificationResponse::Closed(_)) {
                    events.send(AppEvent::ShowWindow);
                }
            };
            handle.wait_for_action_async(on_response).await;
        });
    }

    pub(super) fn withdraw(&mut self) {
        self.replace_task(async {});
        if let Some(handle) = self.shown.take() {
            glib::spawn_future_local(async move { handle.close_async().await });
        }
    }

    fn replace_task(&mut self, task: impl Future<Output = ()> + 'static) {
        if let Some(previous) = self.task.replace(glib::spawn_future_local(task)) {
            previous.abort();
        }
    }
}

/// Tries to show why the app does not start.
pub(crate) fn report_failed_start(error: &Error) {
    let _ =
        request_for_server(&Notification { title: "Rockpool could not start".into(), body: error.sentence() }).show();
}

/// Asks the server whether it reads markup, which blocks, and words the notification for it.
fn request_for_server(notification: &Notification) -> notify_rust::Notification {
    let is_plain = notify_rust::get_capabilities().is_ok_and(|all| !all.iter().any(|it| it == "body-markup"));
    let body = if is_plain { notification.body.clone() } else { notification.escaped_body() };
    let mut request = notify_rust::Notification::new();
    request.appname("Rockpool").icon(APP_ID).hint(Hint::DesktopEntry(APP_ID.into()));
    request.summary(&notification.safe_title()).body(&body);
    request
}
