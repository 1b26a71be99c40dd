//! The text output of `accounts` and `pools`, formatted from their JSON.

use serde_json::Value;

use super::arguments::Kind;

/// Returns a string or a number as text. Users choose names, so control characters are escaped.
pub(super) fn string(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    text.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

pub(super) fn page(kind: Kind, page: &Value, now_us: i64) -> String {
    let rows = items(&page[kind.plural()]);
    if rows.is_empty() {
        return format!("No {} found.\n", kind.plural());
    }
    // Names come last, because their width on the screen is unknown.
    let listed = match kind {
        Kind::Account => table(
            ["id", "state", "devices", "pools", "last seen", "login"],
            rows.iter().map(|it| {
                let [id, state, devices, pools] = fields(it, ["id", "state", "device_count", "pool_count"]);
                let name = format!("{} ({})", string(&it["name"]), string(&it["display_name"]));
                [id, state, devices, pools, age(&it["last_seen_us"], now_us), name]
            }),
        ),
        Kind::Pool => table(
            ["id", "state", "members", "present", "name"],
            rows.iter().map(|it| fields(it, ["id", "state", "member_count", "present_count", "name"])),
        ),
    };
    match page["next"].is_null() {
        true => listed,
        false => format!("{listed}For the next page, add: --after {}\n", shell_word(&string(&page["next"]))),
    }
}

pub(super) fn details(kind: Kind, it: &Value, now_us: i64) -> String {
    let [id, name, mut state] = fields(it, ["id", "name", "state"]);
    if let Some(reason) = it["suspension"].get("reason") {
        state = format!("{state} {}  {}", age(&it["suspension"]["since_us"], now_us), string(reason));
    }
    let created = age(&it["created_at_us"], now_us);
    let mut text =
        format!("{:<7}  {name}\nid       {id}\nstate    {}\ncreated  {created}\n", kind.noun(), state.trim());
    text += &format!("\n{}", quotas(it));
    let memberships = |title, list| {
        format!("\n{}", table([title, "role", "name"], items(list).iter().map(|it| fields(it, ["id", "role", "name"]))))
    };
    if kind == Kind::Pool {
        return text + &memberships("member", &it["members"]);
    }
    let devices = items(&it["devices"]).iter().map(|device| {
        let [id, kind, name] = fields(device, ["id", "kind", "name"]);
        let state = match (device["revoked"] == true, device["logged_in"] == true) {
            (true, _) => "revoked",
            (false, true) => "logged in",
            (false, false) => "logged out",
        };
        [id, kind, state.to_owned(), age(&device["last_seen_us"], now_us), name]
    });
    text += &format!("\n{}", table(["device", "kind", "state", "last seen", "name"], devices));
    text + &memberships("pool", &it["pools"])
}

/// Reports a finished change.
pub(super) fn outcome(kind: Kind, action: &str, it: &Value) -> String {
    let ([id, name], noun) = (fields(it, ["id", "name"]), kind.noun());
    match action {
        "set-quota" => quotas(it),
        "suspend" => format!("The {noun} {name} is suspended. Its devices are disconnected within seconds.\n"),
        "end-sessions" => format!("Every device of {name} has to log in again.\n"),
        "delete" => format!("The {noun} {id} is deleted.\n"),
        _ => format!("The {noun} {name} is active now.\n"),
    }
}

pub(super) fn deletion_warning(kind: Kind, it: &Value) -> String {
    let [id, name] = fields(it, ["id", "name"]);
    match kind {
        Kind::Account => format!(
            "This permanently deletes the account {name} ({id}; devices: {}, pools: {}) with its saved messages, and \
             every pool in which it is the only member. Its login name can never be used again.",
            it["device_count"], it["pool_count"]
        ),
        Kind::Pool => format!(
            "This permanently deletes the pool {name} ({id}; members: {}) with its ledger and announcements. Messages \
             stay on the members' devices.",
            it["member_count"]
        ),
    }
}

fn quotas(it: &Value) -> String {
    let rows = it["quotas"].as_object().into_iter().flatten().map(|(name, quota)| {
        let [used, limit] = fields(quota, ["used", "limit"]);
        [name.clone(), used, if quota["default"] == true { format!("{limit} (default)") } else { limit }]
    });
    table(["quota", "used", "limit"], rows)
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn fields<const N: usize>(object: &Value, keys: [&str; N]) -> [String; N] {
    keys.map(|key| string(&object[key]))
}

fn table<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = std::iter::once(header.map(str::to_owned)).chain(rows).collect();
    let widths: [usize; N] = std::array::from_fn(|at| rows.iter().map(|row| row[at].len()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

fn age(time_us: &Value, now_us: i64) -> String {
    let Some(time_us) = time_us.as_i64() else { return "-".to_owned() };
    match now_us.saturating_sub(time_us).max(0) / 60_000_000 {
        minutes @ ..120 => format!("{minutes} min ago"),
        minutes @ ..2_880 => format!("{} h ago", minutes / 60),
        minutes => format!("{} days ago", minutes / 1_440),
    }
}

/// Quotes a cursor for the shell. It holds a login name, and the operator will paste it.
fn shell_word(text: &str) -> String {
    match text.chars().all(|c| c.is_ascii_alphanumeric()) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn users_text_cannot_control_the_terminal_or_the_shell() {
        let account = json!({ "id": "ab", "name": "a\u{1b}[2J", "display_name": "A", "state": "active" });
        let text = page(Kind::Account, &json!({ "accounts": [account], "next": "$(x)'" }), 0);
        assert!(text.contains(r"a\u{1b}[2J (A)") && text.ends_with("--after '$(x)'\\'''\n"), "{text}");
    }
}
