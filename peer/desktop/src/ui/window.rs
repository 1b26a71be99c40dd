//! The main window: the page, or a status screen while there is none, under a bar for problems.

use gtk::gdk::ModifierType;
use gtk::gdk::keys::constants as keys;
use gtk::prelude::*;
use tao::dpi::LogicalSize;
use tao::event_loop::EventLoop;
use tao::platform::unix::WindowExtUnix as _;
use tao::window::WindowBuilder;

use super::event::{AppEvent, Events};
use super::icon;
use crate::error::{Error, Result};
use crate::supervisor::Input;

pub(super) struct Window {
    window: tao::window::Window,
    stack: gtk::Stack,
    /// The container of the web view.
    pub page_box: gtk::Box,
    status: gtk::Box,
    status_text: gtk::Label,
    retry: gtk::Button,
    bar: gtk::InfoBar,
    bar_text: gtk::Label,
}

impl Window {
    /// Creates the window, hidden.
    pub(super) fn new(event_loop: &EventLoop<AppEvent>, events: &Events) -> Result<Window> {
        let window = WindowBuilder::new()
            .with_title("Rockpool")
            .with_inner_size(LogicalSize::new(1100, 720))
            .with_min_inner_size(LogicalSize::new(360, 400))
            .with_visible(false)
            .build(event_loop)
            .map_err(|error| Error::unavailable(format!("cannot create a window: {error}")))?;
        window.gtk_window().set_icon(icon::logo().as_ref());
        add_shortcuts(window.gtk_window(), events);

        let status_text =
            gtk::Label::builder().wrap(true).max_width_chars(70).selectable(true).can_focus(false).build();
        let retry = gtk::Button::builder().label("Try again").halign(gtk::Align::Center).build();
        let events = events.clone();
        retry.connect_clicked(move |_| events.send(AppEvent::Supervisor(Input::Retry)));
        let status = gtk::Box::builder().orientation(gtk::Orientation::Vertical).spacing(18).margin(24).build();
        status.set_halign(gtk::Align::Center);
        status.set_valign(gtk::Align::Center);
        status.add(&gtk::Image::from_pixbuf(icon::logo().as_ref()));
        status.add(&status_text);
        status.add(&retry);

        let (stack, page_box) = (gtk::Stack::new(), gtk::Box::new(gtk::Orientation::Vertical, 0));
        stack.add(&status);
        stack.add(&page_box);

        let bar_text = gtk::Label::builder().wrap(true).xalign(0.0).build();
        let bar = gtk::InfoBar::builder().message_type(gtk::MessageType::Warning).show_close_button(true).build();
        bar.content_area().add(&bar_text);
        bar.connect_response(|bar, _| bar.hide());

        let column = window.default_vbox().expect("the builder adds a box unless told not to");
        column.pack_start(&bar, false, false, 0);
        column.pack_start(&stack, true, true, 0);
        column.show_all();
        bar.hide();
        Ok(Window { window, stack, page_box, status, status_text, retry, bar, bar_text })
    }

    pub(super) fn gtk(&self) -> &gtk::ApplicationWindow {
        self.window.gtk_window()
    }

    pub(super) fn present(&self, startup_id: Option<&str>) {
        if let Some(id) = startup_id.filter(|id| !id.contains('\0')) {
            self.gtk().set_startup_id(id);
        }
        self.gtk().present();
    }

    pub(super) fn is_focused(&self) -> bool {
        self.gtk().is_visible() && self.gtk().is_active()
    }

    pub(super) fn show_page(&self) {
        self.stack.set_visible_child(&self.page_box);
    }

    pub(super) fn show_waiting(&self) {
        self.show_status("Starting Rockpool…");
        self.retry.hide();
    }

    pub(super) fn show_failure(&self, error: &Error) {
        self.show_status(&error.sentence());
        self.retry.show();
        self.retry.grab_focus();
    }

    pub(super) fn show_problem(&self, text: &str) {
        self.bar_text.set_text(text);
        self.bar.show();
    }

    pub(super) fn hide_problem(&self) {
        self.bar.hide();
    }

    fn show_status(&self, text: &str) {
        self.gtk().set_title("Rockpool");
        self.bar.hide();
        self.status_text.set_text(text);
        self.stack.set_visible_child(&self.status);
    }
}

fn add_shortcuts(window: &gtk::ApplicationWindow, events: &Events) {
    let group = gtk::AccelGroup::new();
    let shortcuts: [(_, fn() -> AppEvent); 2] = [(keys::q, || AppEvent::Quit), (keys::w, || AppEvent::HideWindow)];
    for (key, event) in shortcuts {
        let events = events.clone();
        group.connect_accel_group(*key, ModifierType::CONTROL_MASK, gtk::AccelFlags::LOCKED, move |_, _, _, _| {
            events.send(event());
            true
        });
    }
    window.add_accel_group(&group);
}
