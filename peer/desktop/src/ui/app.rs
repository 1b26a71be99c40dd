//! The main loop. It passes events to the state machines and carries out their outputs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use gtk::prelude::*;
use gtk::{gio, glib};
use serde::Deserialize as _;
use serde_json::{Value, json};
use tao::event::{Event, WindowEvent};
use tao::event_loop::{ControlFlow, DeviceEventFilter, EventLoopBuilder};
use tao::platform::run_return::EventLoopExtRunReturn as _;

use super::event::{AppEvent, Events};
use super::notifier::Notifier;
use super::page::Page;
use super::tray::Tray;
use super::window::Window;
use super::{cluster_lookup, dialogs, launcher};
use crate::autostart::Autostart;
use crate::downloads::{self, Intent};
use crate::error::{self, Error, Result};
use crate::home::Home;
use crate::inbox::{self, Inbox};
use crate::instance::{Activation, Instance};
use crate::ipc::{self, OfferId, PageEvent, Request, SettingsChange};
use crate::link::Link;
use crate::local_api::{Subscription, Update};
use crate::notification::{Notification, single_line};
use crate::pool_event::PoolEvent;
use crate::server::Server;
use crate::settings::Settings;
use crate::supervisor::{self, Supervisor};

/// Beyond this, the subscription stops reading and the daemon drops events.
const UPDATES_QUEUED_MAX: usize = 256;
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
const ALERT_CHARS_MAX: usize = 400;
const OLD_PAGE_TEXT: &str = "This page comes from an earlier version of rockpool, so it takes no invite links and \
    shares copies of files. Upgrade rockpool, and end any \"rockpool web\" that is still running.";

struct App {
    home: Home,
    settings: Settings,
    autostart: Autostart,
    events: Events,
    window: Window,
    page: Page,
    tray: Option<Tray>,
    /// The notification about unread messages.
    messages: Notifier,
    /// The notification about the app's own state.
    alerts: Notifier,
    server: Server,
    supervisor: Supervisor,
    subscription: Subscription,
    updates: Receiver<Update>,
    inbox: Inbox,
    pool_id: String,
    /// Whether the page is loading, as opposed to a failed load that WebKit also reports as finished.
    is_loading: bool,
    /// When a loaded page that has not said hello counts as one of an earlier release.
    hello_deadline: Option<Instant>,
    has_old_page: bool,
    timer_at: Option<Instant>,
    is_quitting: Arc<AtomicBool>,
}

/// Runs the app until the user quits. `program` is the path of this executable.
pub(crate) fn run(program: PathBuf, home: Home, instance: Instance, first: Activation) -> Result<()> {
    let mut event_loop = EventLoopBuilder::with_user_event().build();
    event_loop.set_device_event_filter(DeviceEventFilter::Always);
    let events = Events(event_loop.create_proxy());
    let window = Window::new(&event_loop, &events)?;
    let mut app = App::new(&program, home, window, events.clone())?;

    app.apply(Some(supervisor::Output::StartServer));
    events.send(AppEvent::Activated(first));
    let is_quitting = app.is_quitting.clone();
    instance.listen(move |activation| {
        events.send(AppEvent::Activated(activation));
        !is_quitting.load(Ordering::Relaxed)
    });
    event_loop.run_return(|event, _, control_flow| {
        match event {
            Event::UserEvent(event) => app.handle(event),
            Event::WindowEvent { event: WindowEvent::CloseRequested, .. } => app.hide_window(),
            Event::WindowEvent { event: WindowEvent::Focused(_), .. } => {}
            _ => return,
        }
        app.advance();
        *control_flow = if app.is_quitting.load(Ordering::Relaxed) { ControlFlow::Exit } else { ControlFlow::Wait };
    });
    app.server.stop();
    Ok(())
}

impl App {
    fn new(program: &Path, home: Home, window: Window, events: Events) -> Result<App> {
        let settings = Settings::load(&home.app_folder()).unwrap_or_else(|error| {
            error::log(&format!("{}. Using the default settings", error.message));
            Settings::default()
        });
        let autostart = Autostart::new(program, &home);
        let tray = Tray::new(events.clone(), autostart.is_enabled());
        if tray.is_none() {
            error::log("there is no tray icon: it needs libayatana-appindicator3-1 and librsvg2-common");
        }
        let ((queue, updates), wake) = (mpsc::sync_channel(UPDATES_QUEUED_MAX), events.clone());
        let subscription = Subscription::start(home.daemon_socket(), move |update| {
            let _ = queue.send(update);
            wake.send(AppEvent::PoolUpdate);
        });
        Ok(App {
            page: Page::new(&window, &home.app_folder().join("webkit"), events.clone())?,
            messages: Notifier::new(events.clone()),
            alerts: Notifier::new(events.clone()),
            server: Server::new(program, home.clone()),
            supervisor: Supervisor::default(),
            inbox: Inbox::default(),
            pool_id: String::new(),
            is_loading: false,
            hello_deadline: None,
            has_old_page: false,
            timer_at: None,
            is_quitting: Arc::default(),
            home,
            settings,
            autostart,
            events,
            window,
            tray,
            subscription,
            updates,
        })
    }

    fn handle(&mut self, event: AppEvent) {
        match event {
            AppEvent::Activated(Activation { show, link, startup_id }) => {
                if show {
                    self.window.present(startup_id.as_deref());
                }
                match link.as_deref().map(Link::parse) {
                    Some(Ok(link)) => self.open_link(link),
                    Some(Err(error)) => self.window.show_problem(&error.sentence()),
                    None => {}
                }
            }
            AppEvent::ShowWindow => self.window.present(None),
            AppEvent::HideWindow => self.hide_window(),
            AppEvent::Quit => self.quit(),
            AppEvent::ToggleAutostart => {
                let change = SettingsChange { autostart: Some(!self.autostart.is_enabled()), ..Default::default() };
                if let Err(error) = self.change_settings(&change) {
                    self.alert("Start at login was not changed", &error.sentence());
                }
                self.page.send(PageEvent::SettingsChanged);
            }
            AppEvent::Supervisor(input) => self.supervise(input),
            AppEvent::PoolUpdate => {
                if let Ok(update) = self.updates.try_recv() {
                    self.handle_update(update);
                }
            }
            AppEvent::PageStarted => {
                self.is_loading = true;
                self.page.set_listens(false);
                self.subscription.expect_pool();
            }
            AppEvent::PageLoaded => self.handle_page_loaded(),
            AppEvent::Request(text) => match ipc::parse_request(&text) {
                Some((id, Ok(request))) => self.handle_request(id, request),
                Some((id, Err(error))) => self.page.reply(id, Err(error)),
                None => error::log("the page sent a malformed request"),
            },
            AppEvent::Reply(id, reply) => self.page.reply(id, reply),
            AppEvent::LinkClicked(link) => self.open_link(link),
            AppEvent::Dragging(over) => self.page.send(PageEvent::Dragging { over }),
            AppEvent::Dropped(paths) => match ipc::path_texts(paths) {
                Ok(paths) => self.page.send(PageEvent::Dropped { paths }),
                Err(error) => self.window.show_problem(&error.sentence()),
            },
            AppEvent::Failed(error) => self.window.show_problem(&error.sentence()),
            AppEvent::Timeout => self.timer_at = None,
        }
    }

    /// Drains the state machines' outputs, and sets a timer for their next timeout.
    fn advance(&mut self) {
        let now = Instant::now();
        let restart = self.supervisor.poll_output(now);
        self.apply(restart);
        if self.hello_deadline.take_if(|at| *at <= now).is_some() {
            self.handle_old_page();
        }
        self.inbox.handle_focus(self.window.is_focused());
        while let Some(output) = self.inbox.poll_output(now, &self.settings) {
            match output {
                inbox::Output::Show(notification) => self.messages.show(notification),
                inbox::Output::Withdraw => self.messages.withdraw(),
            }
        }
        // The count is drawn once per batch of messages.
        if let Some(tray) = self.tray.as_mut().filter(|_| self.inbox.poll_timeout().is_none()) {
            tray.set_badge(self.inbox.badge());
        }
        let next = [self.supervisor.poll_timeout(), self.inbox.poll_timeout(), self.hello_deadline]
            .into_iter()
            .flatten()
            .min();
        if let Some(next) = next.filter(|next| self.timer_at.is_none_or(|at| *next < at)) {
            self.timer_at = Some(next);
            // GLib rounds down to milliseconds.
            let (events, delay) = (self.events.clone(), next.duration_since(now) + Duration::from_millis(1));
            glib::timeout_add_local_once(delay, move || events.send(AppEvent::Timeout));
        }
    }

    fn supervise(&mut self, input: supervisor::Input) {
        let output = self.supervisor.handle_input(Instant::now(), input);
        self.apply(output);
    }

    fn apply(&mut self, output: Option<supervisor::Output>) {
        let Some(output) = output else { return };
        (self.is_loading, self.hello_deadline) = (false, None);
        self.page.set_listens(false);
        self.window.show_waiting();
        match output {
            supervisor::Output::StartServer => {
                let events = self.events.clone();
                self.server.start(move |input| events.send(AppEvent::Supervisor(input)));
            }
            supervisor::Output::Load(url) => self.page.load(url),
            supervisor::Output::ShowWaiting => {}
            supervisor::Output::ShowFailure(error) => {
                error::log(&error.message);
                self.window.show_failure(&error);
                if !self.window.gtk().is_visible() {
                    self.alert("Rockpool has stopped", &error.sentence());
                }
            }
        }
    }

    fn handle_page_loaded(&mut self) {
        if !std::mem::take(&mut self.is_loading) {
            return;
        }
        self.window.show_page();
        self.page.focus();
        self.hello_deadline = (!self.page.listens()).then(|| Instant::now() + HELLO_TIMEOUT);
    }

    fn handle_old_page(&mut self) {
        self.has_old_page = true;
        self.window.show_problem(OLD_PAGE_TEXT);
        let missed = self.page.take_pool_events().into_iter().filter_map(|event| PoolEvent::deserialize(event).ok());
        let warning = |event| if let PoolEvent::Warning { text } = event { Some(text) } else { None };
        let warnings: Vec<String> = missed.filter_map(warning).collect();
        if !warnings.is_empty() {
            self.alert("Rockpool", &warnings.join(" "));
        }
    }

    fn handle_update(&mut self, update: Update) {
        let (event, json) = match update {
            Update::Event(event, json) => (event, json),
            Update::OwnDevices(devices) => return self.inbox.handle_own_devices(devices),
            Update::Died => {
                let cause = Error::unavailable("the process that had the pool open has ended unexpectedly");
                return self.supervise(supervisor::Input::PageLost(cause));
            }
        };
        self.inbox.handle_event(Instant::now(), &event);
        match &event {
            PoolEvent::Opened { pool_id, .. } => self.pool_id.clone_from(pool_id),
            PoolEvent::Closed { reason, text } if reason != "asked" && !self.window.is_focused() => {
                self.alert("Your pool is closed on this device", text);
            }
            // The daemon may have given the warning to the app alone, and an old page cannot be handed it.
            PoolEvent::Warning { text } if self.has_old_page => self.alert("Rockpool", text),
            _ => {}
        }
        if event.is_delivered_once() && !self.has_old_page {
            self.page.send(PageEvent::PoolEvent { pool: self.pool_id.clone(), event: json });
        }
    }

    fn handle_request(&mut self, id: u64, request: Request) {
        match request {
            Request::Hello => {
                self.hello_deadline = None;
                if std::mem::take(&mut self.has_old_page) {
                    self.window.hide_problem();
                }
                self.page.set_listens(true);
                self.page.reply(id, Ok(Value::Null));
            }
            Request::Settings(change) => {
                let reply = self.change_settings(&change);
                self.page.reply(id, reply);
            }
            Request::Pick { folder } => {
                let parent = self.window.gtk().clone();
                self.reply_later(id, async move { Ok(json!(ipc::path_texts(dialogs::pick(&parent, folder).await)?)) });
            }
            Request::ShowInFolder { offer } => self.open_download(id, offer, Intent::ShowInFolder),
            Request::Open { offer } => self.open_download(id, offer, Intent::Open),
            Request::FindCluster { invite } => {
                self.reply_later(id, async move { cluster_lookup::find_cluster(&invite).await.map(Value::from) });
            }
            Request::Quit => self.quit(),
        }
    }

    fn open_download(&self, id: u64, offer: OfferId, intent: Intent) {
        let socket = self.home.daemon_socket();
        self.reply_later(id, async move {
            let found = gio::spawn_blocking(move || downloads::find_action(&socket, &offer, intent)).await;
            launcher::perform(found.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?).await?;
            Ok(Value::Null)
        });
    }

    fn reply_later(&self, id: u64, reply: impl Future<Output = Result<Value>> + 'static) {
        let events = self.events.clone();
        glib::spawn_future_local(async move { events.send(AppEvent::Reply(id, reply.await)) });
    }

    /// Applies a change, and returns the settings that the page shows.
    fn change_settings(&mut self, change: &SettingsChange) -> Result<Value> {
        let mut settings = self.settings;
        settings.notify = change.notify.unwrap_or(settings.notify);
        settings.previews = change.previews.unwrap_or(settings.previews);
        if settings != self.settings {
            settings.save(&self.home.app_folder())?;
            self.settings = settings;
        }
        let changed = change.autostart.map_or(Ok(()), |enabled| self.autostart.set_enabled(enabled));
        let autostart = self.autostart.is_enabled();
        self.tray.iter().for_each(|tray| tray.set_starts_at_login(autostart));
        changed.map(|()| json!({ "notify": settings.notify, "previews": settings.previews, "autostart": autostart }))
    }

    fn open_link(&mut self, link: Link) {
        self.page.send(PageEvent::Link(link));
        if self.has_old_page {
            self.window.show_problem(OLD_PAGE_TEXT);
        }
    }

    fn hide_window(&mut self) {
        self.window.gtk().hide();
        if !std::mem::replace(&mut self.settings.close_explained, true) {
            let text = "Your pool stays online. Start Rockpool again to see its window; Ctrl+Q there quits.";
            self.alert("Rockpool is still running", text);
            if let Err(error) = self.settings.save(&self.home.app_folder()) {
                error::log(&error.message);
            }
        }
    }

    fn alert(&mut self, title: &str, text: &str) {
        self.alerts.show(Notification { title: title.to_owned(), body: single_line(text, ALERT_CHARS_MAX) });
    }

    fn quit(&mut self) {
        self.window.gtk().hide();
        self.is_quitting.store(true, Ordering::Relaxed);
    }
}
