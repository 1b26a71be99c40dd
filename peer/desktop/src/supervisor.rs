//! The restart policy for `rockpool web` and the page, as a state machine.
//!
//! A server that ends is started again. A page that crashes, or whose pool's process dies, is loaded again, which also
//! reopens the pool. After too many restarts, or if the server does not start at all, the user has to decide.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::error::Error;
use crate::navigation::PageUrl;

const RESTART_DELAY: Duration = Duration::from_secs(1);
const RESTARTS_MAX: usize = 3;
const RESTART_WINDOW: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Supervisor {
    /// The running server's address.
    url: Option<PageUrl>,
    restarts: VecDeque<Instant>,
    restart_at: Option<Instant>,
    has_failed: bool,
}

#[derive(Debug)]
pub(crate) enum Input {
    Serving(PageUrl),
    ServerEnded(Error),
    PageLost(Error),
    /// The user asks for another attempt.
    Retry,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Output {
    StartServer,
    Load(PageUrl),
    ShowWaiting,
    ShowFailure(Error),
}

impl Supervisor {
    pub(crate) fn handle_input(&mut self, now: Instant, input: Input) -> Option<Output> {
        match input {
            Input::Serving(url) => Some(Output::Load(self.url.insert(url).clone())),
            Input::ServerEnded(error) => match self.url.take() {
                Some(_) => self.schedule_restart(now, error),
                None => self.fail(error),
            },
            Input::PageLost(error) if self.url.is_some() => self.schedule_restart(now, error),
            Input::PageLost(_) => None,
            Input::Retry => std::mem::take(&mut self.has_failed).then(|| {
                self.restarts.clear();
                self.restart()
            }),
        }
    }

    pub(crate) fn poll_output(&mut self, now: Instant) -> Option<Output> {
        self.restart_at.take_if(|at| *at <= now)?;
        self.restarts.push_back(now);
        Some(self.restart())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.restart_at
    }

    /// One crash can be reported as a lost page and as an ended server. The delay makes that a single restart.
    fn schedule_restart(&mut self, now: Instant, error: Error) -> Option<Output> {
        self.restarts.retain(|at| now - *at < RESTART_WINDOW);
        if self.has_failed || self.restarts.len() >= RESTARTS_MAX {
            return self.fail(error);
        }
        self.restart_at = Some(now + RESTART_DELAY);
        Some(Output::ShowWaiting)
    }

    fn fail(&mut self, error: Error) -> Option<Output> {
        (self.has_failed, self.restart_at) = (true, None);
        Some(Output::ShowFailure(error))
    }

    fn restart(&self) -> Output {
        self.url.clone().map_or(Output::StartServer, Output::Load)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url() -> PageUrl {
        PageUrl::parse("http://127.0.0.1:1/").unwrap()
    }

    fn error() -> Error {
        Error::unavailable("why")
    }

    /// Lets a running server crash, and returns what follows after the delay.
    fn crash(supervisor: &mut Supervisor, now: Instant) -> Option<Output> {
        assert_eq!(supervisor.handle_input(now, Input::Serving(url())), Some(Output::Load(url())));
        supervisor.handle_input(now, Input::PageLost(error()));
        let output = supervisor.handle_input(now, Input::ServerEnded(error()));
        assert_eq!(supervisor.poll_output(now), None);
        supervisor.poll_output(now + RESTART_DELAY).or(output)
    }

    #[test]
    fn gives_up_after_repeated_crashes_until_the_user_retries() {
        let (mut supervisor, start) = (Supervisor::default(), Instant::now());
        let at = |step: usize| start + RESTART_DELAY * step as u32;
        for step in 0..RESTARTS_MAX {
            assert_eq!(crash(&mut supervisor, at(step)), Some(Output::StartServer));
        }
        let now = at(RESTARTS_MAX);
        assert_eq!(crash(&mut supervisor, now), Some(Output::ShowFailure(error())));
        assert_eq!(supervisor.handle_input(now, Input::Retry), Some(Output::StartServer));
        assert_eq!(supervisor.handle_input(now, Input::Retry), None, "a double click starts one server");
        assert_eq!(crash(&mut supervisor, now), Some(Output::StartServer));
    }

    #[test]
    fn rare_crashes_are_always_restarted() {
        let (mut supervisor, start) = (Supervisor::default(), Instant::now());
        for step in 0..10 {
            assert_eq!(crash(&mut supervisor, start + RESTART_WINDOW * step), Some(Output::StartServer));
        }
    }

    #[test]
    fn a_server_that_cannot_start_is_not_restarted() {
        let (mut supervisor, now) = (Supervisor::default(), Instant::now());
        assert_eq!(supervisor.handle_input(now, Input::ServerEnded(error())), Some(Output::ShowFailure(error())));
        assert_eq!(supervisor.handle_input(now, Input::PageLost(error())), None);
        assert_eq!(supervisor.poll_timeout(), None);
    }

    #[test]
    fn a_lost_page_is_loaded_from_the_running_server() {
        let (mut supervisor, now) = (Supervisor::default(), Instant::now());
        supervisor.handle_input(now, Input::Serving(url()));
        assert_eq!(supervisor.handle_input(now, Input::PageLost(error())), Some(Output::ShowWaiting));
        assert_eq!(supervisor.poll_output(now + RESTART_DELAY), Some(Output::Load(url())));
    }
}
