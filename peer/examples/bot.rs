//! A bot that answers `!ping` and `!who` until the pool is closed.
//!
//! ```sh
//! rockpool open POOL --detach
//! cargo run --example bot [HOME]
//! ```

use rockpool_peer::local::{Client, Error};
use serde_json::json;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const REMEMBERED_MAX: usize = 1000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let home = std::env::args_os().nth(1).map(PathBuf::from);
    if let Err(error) = run(home.as_deref()).await {
        eprintln!("bot: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

pub(crate) async fn run(home: Option<&Path>) -> Result<(), Error> {
    let client = Client::connect(home).await?;
    let mut events = client.subscribe().await?;
    let greeting = client.say("I answer !ping and !who").await?;
    let mut answered = VecDeque::new();
    while let Some(event) = events.next().await? {
        if event.kind() == "skipped" && event.json()["count"] != 0 {
            eprintln!("bot: fell behind, and missed {} events", event.json()["count"]);
        }
        let Some(message) = event.message() else { continue };
        let answer = match message.text.trim() {
            "!ping" => "pong".to_owned(),
            "!who" => format!("Online: {}", people_online(&client).await?),
            _ => continue,
        };
        // The history arrives as messages too, and a restored device sends some again under new ids.
        let command = (message.device_id.clone(), message.at_ms, message.text.clone());
        if message.at_ms < greeting.at_ms || answered.contains(&command) {
            eprintln!("bot: ignoring {}: it is a repeat, or older than this run by its author's clock", message.id);
            continue;
        }
        match client.reply(message, &answer).await {
            Ok(_) => answered.push_front(command),
            // No reason to stop: the message may have been retracted meanwhile, or may come again under a new id.
            Err(error) => eprintln!("bot: cannot answer {}: {error}", message.id),
        }
        answered.truncate(REMEMBERED_MAX);
    }
    Ok(())
}

/// Requests that have no method of their own go as JSON.
async fn people_online(client: &Client) -> Result<String, Error> {
    let reply = client.request(json!({"kind": "status"})).await?;
    let devices = reply["status"]["present"].as_array().into_iter().flatten();
    let mut names: Vec<&str> = devices.filter_map(|device| device["author"].as_str()).collect();
    names.sort_unstable();
    names.dedup();
    Ok(names.join(", "))
}
