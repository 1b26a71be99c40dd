//! The tray icon and its menu.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tray_icon::menu::{CheckMenuItem, Menu, MenuEvent, MenuItem, PredefinedMenuItem};
use tray_icon::{TrayIcon, TrayIconBuilder};

use super::event::{AppEvent, Events};
use super::icon;

const SHOW_TEXT: &str = "Show Rockpool";

pub(super) struct Tray {
    icon: TrayIcon,
    show: MenuItem,
    autostart: CheckMenuItem,
    badge: Option<String>,
}

impl Tray {
    /// Returns `None` if a library is missing. The icon appears whenever the desktop has a tray.
    pub(super) fn new(events: Events, starts_at_login: bool) -> Option<Tray> {
        let show = MenuItem::with_id("show", SHOW_TEXT, true, None);
        let autostart = CheckMenuItem::with_id("autostart", "Start at login", true, starts_at_login, None);
        let quit = MenuItem::with_id("quit", "Quit", true, None);
        let menu = Menu::with_items(&[&show, &autostart, &PredefinedMenuItem::separator(), &quit]).ok()?;
        MenuEvent::set_event_handler(Some(Arc::new(move |event: MenuEvent| match event.id.as_ref() {
            "show" => events.send(AppEvent::ShowWindow),
            "autostart" => events.send(AppEvent::ToggleAutostart),
            "quit" => events.send(AppEvent::Quit),
            _ => {}
        })));
        let builder = TrayIconBuilder::new().with_id("rockpool").with_menu(Box::new(menu));
        let builder = builder.with_icon(icon::tray_icon(None)?);
        // The crate loads libayatana-appindicator at run time, and panics if it is not installed.
        let icon = catch_unwind(AssertUnwindSafe(|| builder.build())).ok()?.ok()?;
        Some(Tray { icon, show, autostart, badge: None })
    }

    pub(super) fn set_badge(&mut self, badge: Option<String>) {
        if badge == self.badge {
            return;
        }
        let _ = self.icon.set_icon(icon::tray_icon(badge.as_deref()));
        self.show
            .set_text(badge.as_ref().map_or(SHOW_TEXT.to_owned(), |count| format!("{SHOW_TEXT} ({count} unread)")));
        self.badge = badge;
    }

    pub(super) fn set_starts_at_login(&self, enabled: bool) {
        self.autostart.set_checked(enabled);
    }
}
