//! The Rust client and its example bot, against real devices.

#[path = "../../../../peer/examples/bot.rs"]
#[expect(dead_code, reason = "the test calls `run` in place of `main`")]
mod bot;

use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Device};
use rockpool_peer::local::{Client, ErrorKind, Events, Message};
use serde_json::json;
use std::time::Duration;

const POOL: &str = "reef";

async fn next_from(this_device: bool, events: &mut Events) -> Result<Message> {
    loop {
        let event = events.next().await?.context("the pool was closed")?;
        if let Some(message) = event.message().filter(|message| message.this_device == this_device) {
            return Ok(message.clone());
        }
    }
}

#[test]
fn example_bot_answers_another_device_until_its_pool_is_closed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(folder.path(), 1)?;
    let ann = Device::new(folder.path(), "ann", &cluster.address()?)?;
    let robot = Device::new(folder.path(), "robot", &cluster.address()?)?;
    for device in [&ann, &robot] {
        device.sign_up(&device.name, &device.name, "correct horse battery")?;
    }
    ann.must(&["pool", "create", POOL])?;
    let invite = ann.must(&["pool", "invite", POOL])?;
    robot.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    let runtime = tokio::runtime::Runtime::new()?;
    assert_eq!(runtime.block_on(bot::run(Some(&robot.home))).unwrap_err().kind(), ErrorKind::Unavailable);
    let typo = folder.path().join("typo");
    assert_eq!(runtime.block_on(bot::run(Some(&typo))).unwrap_err().kind(), ErrorKind::NotFound);
    assert!(!typo.exists());
    let (at_ann, mut at_robot) = (ann.open(POOL)?, robot.open(POOL)?);
    at_robot.wait_linked("ann")?;

    let conversation = async {
        let client = Client::connect(Some(&ann.home)).await?;
        let mut events = client.subscribe().await?;
        assert_eq!(events.next().await?.context("an event")?.kind(), "opened");
        let home = robot.home.clone();
        let running = tokio::spawn(async move { bot::run(Some(&home)).await });
        assert_eq!(next_from(false, &mut events).await?.text, "I answer !ping and !who");

        client.say("not a command").await?;
        client.say("!ping").await?;
        let answer = next_from(false, &mut events).await?;
        assert_eq!((answer.author.as_str(), answer.text.as_str(), answer.whispered_to), ("robot", "pong", None));
        client.whisper("robot", "!who").await?;
        let answer = next_from(false, &mut events).await?;
        assert_eq!((answer.text.as_str(), answer.whispered_to.as_deref()), ("Online: ann, robot", Some("ann")));

        assert_eq!(client.whisper("nobody", "hello").await.unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(client.request(json!("status")).await.unwrap_err().kind(), ErrorKind::Invalid);
        assert_eq!(client.request(json!({"kind": "say"})).await.unwrap_err().kind(), ErrorKind::Invalid);
        assert_eq!(client.say(&"x".repeat(2 << 20)).await.unwrap_err().kind(), ErrorKind::Limit);

        robot.must(&["close"])?;
        running.await??;

        // Unlike a closed pool, a killed device is an error.
        drop(at_ann);
        let error = next_from(false, &mut events).await.unwrap_err();
        assert_eq!(error.downcast::<rockpool_peer::local::Error>()?.kind(), ErrorKind::Unavailable);
        let at_ann = ann.open(POOL)?;
        assert!(client.say("!who").await?.this_device);

        // That command reaches the bot with the history, after it has started.
        ann.must(&["close"])?;
        drop(at_ann);
        let _at_robot = robot.open(POOL)?;
        let mut events = Client::connect(Some(&robot.home)).await?.subscribe().await?;
        let home = robot.home.clone();
        let running = tokio::spawn(async move { bot::run(Some(&home)).await });
        next_from(true, &mut events).await?;
        let _at_ann = ann.open(POOL)?;
        assert_eq!(next_from(false, &mut events).await?.text, "!who");
        client.say("!ping").await?;
        assert_eq!(next_from(true, &mut events).await?.text, "pong");
        running.abort();
        Ok(())
    };
    runtime.block_on(async { tokio::time::timeout(Duration::from_secs(120), conversation).await? })
}
