//! The web view that shows the device's page.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use gtk::glib;
use gtk::prelude::*;
use serde_json::Value;
use webkit2gtk::{
    DownloadError, DownloadExt as _, NetworkError, NetworkProxyMode, PolicyError, SettingsExt as _, WebContextExt as _,
    WebViewExt, WebsiteDataManagerExt as _,
};
use wry::{
    DragDropEvent, NewWindowResponse, PageLoadEvent, WebContext, WebView, WebViewBuilder, WebViewBuilderExtUnix as _,
    WebViewExtUnix as _,
};

use super::dialogs::{self, Permissions};
use super::event::{AppEvent, Events};
use super::launcher;
use super::window::Window;
use crate::error::{Error, Result};
use crate::ipc::{self, PageEvent};
use crate::navigation::{Destination, PageUrl};
use crate::supervisor::Input;

/// The most events that wait for a page to listen. The oldest stay, so that a flood cannot push out a warning.
const QUEUED_EVENTS_MAX: usize = 64;

pub(super) struct Page {
    view: WebView,
    shared: Rc<Shared>,
    queued: VecDeque<PageEvent>,
    _context: WebContext,
}

/// The state that the web view's callbacks read.
struct Shared {
    events: Events,
    url: RefCell<Option<PageUrl>>,
    /// Whether the current page has said hello. That of an earlier release never does.
    listens: Cell<bool>,
}

impl Page {
    pub(super) fn new(window: &Window, storage: &Path, events: Events) -> Result<Page> {
        let shared = Rc::new(Shared { events, url: RefCell::default(), listens: Cell::default() });
        let mut context = WebContext::new(Some(storage.to_owned()));
        let [ipc, navigation, new_window, drops, loads] = [(); 5].map(|()| shared.clone());
        let (gtk_window, parent) = (window.gtk().clone(), window.gtk().clone());
        let builder = WebViewBuilder::new_with_web_context(&mut context)
            .with_initialization_script_for_main_only(include_str!("bridge.js"), true)
            .with_clipboard(true)
            .with_ipc_handler(move |request| {
                if ipc.is_page(&request.uri().to_string()) {
                    ipc.events.send(AppEvent::Request(request.into_body()));
                }
            })
            .with_navigation_handler(move |address| navigation.navigate(address))
            .with_new_window_req_handler(move |address, _| {
                new_window.navigate(address);
                NewWindowResponse::Deny
            })
            .with_download_started_handler(move |_, path| {
                dialogs::choose_destination(&parent, path).map(|chosen| *path = chosen).is_some()
            })
            .with_drag_drop_handler(move |event| drops.take_drop(event))
            .with_on_page_load_handler(move |event, _| match event {
                PageLoadEvent::Started => loads.events.send(AppEvent::PageStarted),
                PageLoadEvent::Finished => loads.events.send(AppEvent::PageLoaded),
            })
            .with_document_title_changed_handler(move |title| {
                gtk_window.set_title(if title.is_empty() { "Rockpool" } else { &title });
            });
        let view = builder.build_gtk(&window.page_box);
        let view = view.map_err(|error| Error::unavailable(format!("cannot start WebKitGTK: {error}")))?;
        configure(&view.webview(), window.gtk(), &shared);
        Ok(Page { view, shared, queued: VecDeque::new(), _context: context })
    }

    pub(super) fn load(&self, url: PageUrl) {
        self.shared.url.replace(Some(url.clone()));
        self.view.webview().load_uri(url.as_str());
    }

    pub(super) fn focus(&self) {
        self.view.webview().grab_focus();
    }

    pub(super) fn listens(&self) -> bool {
        self.shared.listens.get()
    }

    pub(super) fn set_listens(&mut self, listens: bool) {
        self.shared.listens.set(listens);
        std::mem::take(&mut self.queued).into_iter().for_each(|event| self.send(event));
    }

    /// Sends an event now, or once a page listens.
    pub(super) fn send(&mut self, event: PageEvent) {
        if self.listens() {
            let _ = self.view.evaluate_script(&ipc::event_script(&event));
        } else if self.queued.len() < QUEUED_EVENTS_MAX {
            self.queued.push_back(event);
        }
    }

    /// Removes the daemon's events from the queue. A link stays, for a later page that listens.
    pub(super) fn take_pool_events(&mut self) -> Vec<Value> {
        let mut taken = Vec::new();
        self.queued.retain_mut(|queued| {
            let PageEvent::PoolEvent { event, .. } = queued else { return true };
            taken.push(event.take());
            false
        });
        taken
    }

    pub(super) fn reply(&self, id: u64, reply: Result<Value>) {
        let _ = self.view.evaluate_script(&ipc::reply_script(id, reply));
    }
}

impl Shared {
    fn is_page(&self, address: &str) -> bool {
        self.url.borrow().as_ref().is_some_and(|url| url.is_page(address))
    }

    /// Opens an address where it belongs, and returns whether that is this window.
    fn navigate(&self, address: String) -> bool {
        let destination = self.url.borrow().as_ref().map(|url| url.destination(&address));
        match destination {
            Some(Destination::Window) => return true,
            Some(Destination::Outside) => {
                let events = self.events.clone();
                glib::spawn_future_local(async move {
                    if let Err(error) = launcher::open_uri(&address, "the link").await {
                        events.send(AppEvent::Failed(error));
                    }
                });
            }
            Some(Destination::Link(link)) => self.events.send(AppEvent::LinkClicked(link)),
            Some(Destination::Nowhere) | None => {}
        }
        false
    }

    /// Takes dropped local files, so that they are offered by path. The page handles any other drop itself.
    fn take_drop(&self, event: DragDropEvent) -> bool {
        let are_files = |paths: &[PathBuf]| !paths.is_empty() && paths.iter().all(|path| path.is_absolute());
        match event {
            _ if !self.listens.get() => {}
            DragDropEvent::Enter { paths, .. } => self.events.send(AppEvent::Dragging(are_files(&paths))),
            DragDropEvent::Leave => self.events.send(AppEvent::Dragging(false)),
            DragDropEvent::Drop { paths, .. } if are_files(&paths) => {
                self.events.send(AppEvent::Dragging(false));
                self.events.send(AppEvent::Dropped(paths));
                return true;
            }
            _ => {}
        }
        false
    }

    fn report_lost(&self, cause: &str) {
        self.events.send(AppEvent::Supervisor(Input::PageLost(Error::unavailable(cause))));
    }
}

/// Sets what wry has no interface for.
fn configure(view: &webkit2gtk::WebView, window: &gtk::ApplicationWindow, shared: &Rc<Shared>) {
    if let Some(settings) = WebViewExt::settings(view) {
        settings.set_enable_media_stream(true);
        settings.set_enable_page_cache(false);
    }
    // A system proxy must not see the login token.
    if let Some(data) = view.website_data_manager() {
        data.set_network_proxy_settings(NetworkProxyMode::NoProxy, None);
    }
    if let Some(context) = view.context() {
        let events = shared.events.clone();
        context.connect_download_started(move |_, download| {
            // The dialog asks before a file is replaced.
            download.set_allow_overwrite(true);
            let events = events.clone();
            download.connect_failed(move |_, error| {
                if !error.matches(DownloadError::CancelledByUser) {
                    events.send(AppEvent::Failed(Error::unavailable(format!(
                        "the file was not saved: {}",
                        error.message()
                    ))));
                }
            });
        });
    }
    let (window, permissions, page) = (window.clone(), Permissions::default(), shared.clone());
    view.connect_permission_request(move |view, request| {
        let is_page = view.uri().is_some_and(|address| page.is_page(&address));
        if is_page {
            glib::spawn_future_local(permissions.clone().decide(window.clone(), request.clone()));
        }
        // WebKit denies a request that nobody handles.
        is_page
    });
    let page = shared.clone();
    view.connect_web_process_terminated(move |_, _| page.report_lost("the page's WebKit process has crashed"));
    let page = shared.clone();
    view.connect_load_failed(move |_, _, _, error| {
        if !error.matches(NetworkError::Cancelled) && !error.is::<PolicyError>() {
            page.report_lost(&format!("the page cannot be loaded: {}", error.message()));
        }
        true
    });
}
