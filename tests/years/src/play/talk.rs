//! The acts on messages.

use anyhow::Result;
use rockpool_device::api::Reply;
use serde_json::{Value, json};

use super::{Play, pick};
use crate::history::Talk;
use crate::model::post_of;
use crate::world::{Device, NAMES};

impl Play<'_> {
    pub(super) fn talk(&mut self, device: Device, act: Talk, choice: usize) -> Result<()> {
        let (me, other) = (self.model.devices[device].person, self.other_person(device, choice));
        let shown = self.sights[&device].messages.iter().filter_map(|it| Some((it.id.clone(), post_of(it)?)));
        let needs_own = matches!(act, Talk::Edit | Talk::Retract);
        let target =
            pick(shown.filter(|(_, it)| !needs_own || self.model.author(&self.model.posts[*it]) == me), choice % 4);
        // Strokes fill a page of the stored index, which few chains would otherwise be long enough for.
        if act == Talk::Say && choice % 12 == 11 {
            (0..32).try_for_each(|_| self.world.request(device, &trifle(String::new(), 9)).map(drop))?;
        }
        let request = match (act, target) {
            (Talk::Say, _) => json!({ "kind": "say", "text": self.add_post(device, None)?.to_string() }),
            (Talk::Whisper, _) => {
                json!({ "kind": "whisper", "to": NAMES[other], "text": self.add_post(device, Some(other))?.to_string() })
            }
            (Talk::Block, _) => {
                self.model.people[me].has_blocked = true;
                json!({ "kind": "moderation", "what": "block", "person": NAMES[other], "on": choice < 80 })
            }
            (Talk::Trifle, target) => trifle(target.map(|(id, _)| id).unwrap_or_default(), choice),
            (_, None) => return Ok(()),
            (Talk::Reply, Some((id, number))) => {
                let (to, author) = (self.model.posts[number].to, self.model.author(&self.model.posts[number]));
                let reply = self.add_post(device, to.map(|to| if author == me { to } else { author }))?;
                json!({ "kind": "reply", "message": id, "text": format!("{reply} @{}", NAMES[other]) })
            }
            (Talk::Edit | Talk::React, Some((id, number))) => {
                self.model.posts[number].touched_by.insert(device);
                match act {
                    Talk::Edit => {
                        json!({ "kind": "edit", "message": id, "text": format!("{number} edit {}", self.trace.steps) })
                    }
                    _ => json!({ "kind": "react", "message": id, "sign": number.to_string(), "remove": choice >= 100 }),
                }
            }
            (Talk::Retract | Talk::Moderate, Some((id, number))) => {
                if act == Talk::Moderate {
                    self.ask(device, json!({ "kind": "moderation", "what": "admins_delete", "on": true }))?;
                }
                self.end_post(device, number);
                json!({ "kind": "retract", "message": id })
            }
            (Talk::Read, Some((id, _))) if choice < 60 => json!({ "kind": "mark_read", "message": id }),
            (Talk::Read, Some((id, _))) => json!({ "kind": "mark_whispers_read", "with": NAMES[other], "message": id }),
            (Talk::Vote, Some((id, number))) => {
                self.end_post(device, number);
                let proposed =
                    self.ask(device, json!({ "kind": "propose", "motion": { "retract": { "message": id } } }))?;
                let Some(Reply::Proposal(proposal)) = proposed else { return Ok(()) };
                for voter in Vec::from_iter(self.sights.keys().copied().filter(|it| *it != device)) {
                    self.ask(voter, json!({ "kind": "vote", "proposal": proposal.number, "yes": true }))?;
                }
                return Ok(());
            }
        };
        self.ask(device, request).map(drop)
    }
}

/// Returns a request that must leave messages and files as they are.
fn trifle(message: String, choice: usize) -> Value {
    let on = choice < 60;
    match choice % 10 {
        0 => json!({ "kind": "typing", "active": on }),
        1 => json!({ "kind": "privacy", "read_marks": on }),
        2 => json!({ "kind": "limit_rates", "upload": if on { 32_000 } else { 0 } }),
        3 => json!({ "kind": "relay_files", "enabled": on }),
        4 => json!({ "kind": "reload" }),
        5 => json!({ "kind": "kept", "what": if on { "save" } else { "enclose" }, "message": message }),
        6 => json!({ "kind": "kept", "what": "mute", "muted": on }),
        7 => json!({ "kind": "board", "what": "clear", "everybody": on }),
        _ => {
            json!({ "kind": "board", "what": "draw", "colour": "#000000", "width": 4, "points": [0, 0, 128, choice, choice, 128] })
        }
    }
}
