//! Exercises the device's local API by writing requests to `daemon.sock`.

use crate::fixture::sharing::offer_id;
use crate::fixture::write::Pool;
use crate::test_env::{TestEnv, string_field, wait_for_offer};
use anyhow::Result;
use serde_json::json;

pub(super) fn exercise_socket_requests(env: &TestEnv, Pool { ann, bob, .. }: &Pool) -> Result<()> {
    let message =
        string_field(&env.request(ann, json!({ "kind": "say", "text": "over the socket" }))?["message"], "id")?;
    let source = env.root.join("files/shared/socket.txt");
    std::fs::write(&source, "over the socket\n")?;
    let offer = string_field(&env.request(bob, json!({ "kind": "send", "paths": [source] }))?["offered"], "id")?;
    wait_for_offer(ann, &offer)?;
    let inbox = env.root.join("files/socket");
    env.request(ann, json!({ "kind": "get", "offer": offer, "to": inbox }))?;
    env.request(ann, json!({ "kind": "status" }))?;
    env.request(ann, json!({ "kind": "offers" }))?;
    env.request(ann, json!({ "kind": "history", "limit": 100, "before": message }))?;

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
        json!({ "kind": "whispers", "with": "bob", "limit": 10 }),
        json!({ "kind": "whisper_threads" }),
        json!({ "kind": "moderation", "what": "show" }),
        json!({ "kind": "undelivered" }),
        json!({ "kind": "mailbox_busy" }),
        json!({ "kind": "mark_read", "message": message }),
        json!({ "kind": "typing", "active": false }),
        json!({ "kind": "privacy", "read_marks": true, "typing": true }),
        json!({ "kind": "past_offers", "words": ["withdrawn"], "from": "bob" }),
        json!({ "kind": "list_files", "offer": offer, "only": ["*.txt"], "from": 0 }),
        json!({ "kind": "get_selected", "offer": offer_id(ann, "map.bin")?, "to": inbox, "only": ["*.bin"], "replace": false }),
        json!({ "kind": "send_filtered", "paths": [inbox], "exclude": ["*.log"], "gitignore": true }),
        json!({ "kind": "send_captioned", "paths": [inbox], "preview": { "caption": "a caption", "thumbnails": [] } }),
        json!({ "kind": "limit_rates", "upload": 0, "download": 0 }),
        json!({ "kind": "relay_files", "enabled": true }),
        json!({ "kind": "accept_offers", "from": "bob", "to": inbox, "max_bytes": 1000 }),
        json!({ "kind": "transfer_settings" }),
        json!({ "kind": "stop_accepting", "from": "bob" }),
        json!({ "kind": "mirror", "disk_bytes": 0 }),
        json!({ "kind": "no_such_request" }),
    ];
    for request in later {
        env.try_request(ann, request)?;
    }
    env.request(ann, json!({ "kind": "retract", "message": message }))?;
    env.request(bob, json!({ "kind": "withdraw", "offer": offer })).map(drop)
}
