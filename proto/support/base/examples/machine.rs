//! An example state machine: sends a request, and retries with backoff until it is answered or times out.

use rockpool_base::{Backoff, Now, Rng, Time, TimerTable};
use std::collections::VecDeque;
use std::time::Duration;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    GiveUp,
    Retry,
}

enum Input {
    Timeout,
    Answered,
}

#[derive(Debug, PartialEq)]
enum Output {
    Send { attempt: u32 },
    Done { answered: bool },
}

struct Call {
    attempt: u32,
    timers: TimerTable<Timer>,
    rng: Rng,
    outputs: VecDeque<Output>,
}

impl Call {
    fn new(now: Now, seed: u64) -> Call {
        let mut timers = TimerTable::default();
        timers.set(Timer::GiveUp, now.time.after(Duration::from_secs(10)));
        timers.set(Timer::Retry, now.time);
        Call { attempt: 0, timers, rng: Rng::new(seed, "call"), outputs: VecDeque::new() }
    }

    fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::Answered => self.end(true),
            Input::Timeout => {
                while let Some(timer) = self.timers.expire(now.time) {
                    match timer {
                        Timer::GiveUp => self.end(false),
                        Timer::Retry => {
                            let pause = BACKOFF.pause(self.attempt, self.rng.next_u64());
                            self.timers.set(Timer::Retry, now.time.after(pause));
                            self.attempt += 1;
                            self.outputs.push_back(Output::Send { attempt: self.attempt });
                        }
                    }
                }
            }
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    fn end(&mut self, answered: bool) {
        self.timers = TimerTable::default();
        self.outputs.push_back(Output::Done { answered });
    }
}

/// Drives a call through virtual time. Only attempt number `answer_to` gets an answer.
fn drive(answer_to: u32) -> Vec<Output> {
    let mut now = Now::default();
    let (mut call, mut outputs) = (Call::new(now, 7), Vec::new());
    while let Some(timeout) = call.poll_timeout() {
        now.time = timeout;
        call.handle_input(now, Input::Timeout);
        while let Some(output) = call.poll_output() {
            if output == (Output::Send { attempt: answer_to }) {
                call.handle_input(now, Input::Answered);
            }
            outputs.push(output);
        }
    }
    outputs
}

fn main() {
    println!("{:?}", drive(3));
}

#[test]
fn call_ends_when_answered_or_timed_out() {
    assert_eq!(drive(2), [Output::Send { attempt: 1 }, Output::Send { attempt: 2 }, Output::Done { answered: true }]);
    let unanswered = drive(u32::MAX);
    assert_eq!(unanswered.last(), Some(&Output::Done { answered: false }));
    assert!((8..=14).contains(&unanswered.len()), "{unanswered:?}");
}
