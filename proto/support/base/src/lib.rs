//! Building blocks of all sans-IO state machines: time, a timer table, backoff, rate limits and a seeded RNG.
//!
//! All of Rockpool's logic lives in *state machines*. Each is a plain value that takes inputs and yields outputs. It owns no
//! socket, file, thread or clock, draws no randomness of its own and is not async. A *driver* owns those and decides
//! nothing. The simulator is a driver too, so it runs the machines that ship.
//!
//! # The three methods of a machine
//!
//! ```text
//! handle_input(now, Input) -> Result<(), Fatal>    tells the machine what happened, and when
//! poll_output() -> Option<Output>                  the next thing that the driver has to do
//! poll_timeout() -> Option<Time>                   when to pass in `Input::Timeout`, if nothing else comes first
//! ```
//!
//! The driver repeats four steps:
//!
//! 1. Wait for an event, or until the time that `poll_timeout` returned. `None` means that no timer runs.
//! 2. Pass in every input that is waiting, one after the other, with the current time. Pass in `Input::Timeout` when
//!    its time has come; at any other time it does no harm.
//! 3. Call `poll_output` until it returns `None`, and carry out each output. None of them may block the loop.
//! 4. Start over.
//!
//! What a machine may rely on, and what it promises:
//!
//! * `now.time` never goes backwards. `now.wall_ms` may jump either way.
//! * Inputs may come in batches of any size, so a machine works out what follows from them when it is polled, or after
//!   each input, but never assumes that its outputs were carried out in between.
//! * A durable write is an output, and an input confirms it. Nothing that depends on the write goes out before that.
//! * Inputs and outputs are closed enums that hold data only, and each prints in one line.
//! * The work per call is bounded, and so is everything that others can fill.
//! * `handle_input` fails only if the machine has to stop. The driver then drops it and reports why. A machine that
//!   never has to stop returns nothing. Every other failure is an output.
//! * Randomness comes from an [`Rng`] that is seeded from the configuration, secrets come from the driver.
//!
//! A machine that is made of smaller ones passes inputs down and drains the outputs of its parts itself.
//!
//! # An example
//!
//! ```
#![doc = include_str!("../examples/machine.rs")]
//! ```

#![expect(clippy::test_attr_in_doctest, reason = "the example is a target of its own, and its test runs there")]

mod aliases;
mod backoff;
mod rate_limit;
mod rng;
mod time;
mod timers;

#[doc(hidden)]
pub use aliases::*;
pub use backoff::Backoff;
pub use rate_limit::{Rate, RateLimiter, TokenBucket};
pub use rng::{Rng, mix};
pub use time::{Now, Time};
pub use timers::TimerTable;
