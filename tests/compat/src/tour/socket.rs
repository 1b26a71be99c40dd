//! Exercises the device's local API by writing requests to `daemon.sock`.

use crate::fixture::write::Pool;
use crate::test_env::{DEADLINE, TestEnv, string_field, wait_for_offer};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::Device;
use rockpool_e2e::process::TIMEOUT_FACTOR;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

/// Sends a request and records it with its reply. Returns the reply's `ok` field, which is null on an error.
fn try_request(env: &TestEnv, device: &Device, mut request: Value) -> Result<Value> {
    let mut stream = UnixStream::connect(device.home.join("daemon.sock"))?;
    stream.set_read_timeout(Some(DEADLINE * TIMEOUT_FACTOR))?;
    request["id"] = json!(1);
    writeln!(stream, "{request}")?;
    let name =
        [&request["kind"], &request["what"]].map(Value::as_str).into_iter().flatten().collect::<Vec<_>>().join(" ");
    for line in BufReader::new(stream).lines() {
        let reply: Value = serde_json::from_str(&line?)?;
        if reply.get("ok").is_some() {
            env.record_json(&format!("api {name} request"), &request);
            env.record_json(&format!("api {name} reply"), &reply);
        } else if reply.get("error").is_some() {
            env.record_json("api error", &reply);
        } else {
            continue;
        }
        return Ok(reply["ok"].clone());
    }
    None.with_context(|| format!("no answer to {request}"))
}

pub(super) fn exercise_socket_requests(env: &TestEnv, Pool { ann, bob, .. }: &Pool) -> Result<()> {
    let ask = |device: &Device, request: Value| -> Result<Value> {
        let answer = try_request(env, device, request.clone())?;
        ensure!(!answer.is_null(), "the local API refused {request}");
        Ok(answer)
    };
    let message = string_field(&ask(ann, json!({ "kind": "say", "text": "over the socket" }))?["message"], "id")?;
    let source = env.root.join("files/shared/socket.txt");
    std::fs::write(&source, "over the socket\n")?;
    let offer = string_field(&ask(bob, json!({ "kind": "send", "paths": [source] }))?["offered"], "id")?;
    wait_for_offer(ann, &offer)?;
    ask(ann, json!({ "kind": "get", "offer": offer, "to": env.root.join("files/socket") }))?;
    ask(ann, json!({ "kind": "status" }))?;
    ask(ann, json!({ "kind": "offers" }))?;
    ask(ann, json!({ "kind": "history", "limit": 100, "before": message }))?;

    // Requests that earlier releases reject. A rejected request is not recorded, so the compatibility check reports it
    // as missing if some release accepted it.
    let later = [
        json!({ "kind": "reply", "message": message, "text": "a reply" }),
        json!({ "kind": "edit", "message": message, "text": "edited" }),
        json!({ "kind": "react", "message": message, "sign": "ok", "remove": false }),
        json!({ "kind": "whisper", "to": "bob", "text": "whispered" }),
        json!({ "kind": "whisper_files", "to": "bob", "paths": [source] }),
        json!({ "kind": "search", "words": ["tide"], "from": "ann", "mentions": false }),
        json!({ "kind": "contents", "offer": offer }),
        json!({ "kind": "held", "offer": offer }),
        json!({ "kind": "downloads" }),
        json!({ "kind": "prefer", "offer": offer, "first": false }),
        json!({ "kind": "preferred" }),
        json!({ "kind": "delete_download", "offer": offer }),
        json!({ "kind": "map" }),
        json!({ "kind": "people" }),
        json!({ "kind": "proposals" }),
        json!({ "kind": "reload" }),
        json!({ "kind": "kept", "what": "save", "message": message }),
        json!({ "kind": "kept", "what": "announcements" }),
        json!({ "kind": "kept", "what": "notices" }),
        json!({ "kind": "kept", "what": "mute", "muted": false }),
        json!({ "kind": "board", "what": "draw", "colour": "#000000", "width": 2, "points": [1, 2, 3, 4, 5, 6] }),
        json!({ "kind": "board", "what": "changes" }),
        json!({ "kind": "board", "what": "svg" }),
        json!({ "kind": "board", "what": "undo" }),
        json!({ "kind": "board", "what": "clear", "everybody": false }),
        json!({ "kind": "no_such_request" }),
    ];
    for request in later {
        try_request(env, ann, request)?;
    }
    ask(ann, json!({ "kind": "retract", "message": message }))?;
    ask(bob, json!({ "kind": "withdraw", "offer": offer })).map(drop)
}
