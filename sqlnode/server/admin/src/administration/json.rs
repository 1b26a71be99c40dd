//! The JSON forms of accounts and pools, which `--json` and the console's API share.

use rockpool_proto::cluster::v1 as wire;
use serde_json::{Map, Value, json};

pub fn account_page(page: &wire::AccountPage) -> Value {
    json!({ "accounts": Vec::from_iter(page.accounts.iter().map(account)), "next": non_empty(&page.next) })
}

pub fn pool_page(page: &wire::PoolPage) -> Value {
    json!({ "pools": Vec::from_iter(page.pools.iter().map(pool)), "next": non_empty(&page.next) })
}

pub fn account_details(details: &wire::AccountDetails) -> Value {
    let device = |device: &wire::AccountDevice| {
        json!({
            "id": hex::encode(&device.device_id),
            "name": device.name,
            "kind": device.kind,
            "last_seen_us": device.last_seen_us,
            "revoked": device.revoked,
            "logged_in": device.logged_in,
        })
    };
    let mut value = account(&details.account.clone().unwrap_or_default());
    value["devices"] = details.devices.iter().map(device).collect();
    value["pools"] = memberships(&details.pools);
    value["quotas"] = quotas(&details.quotas);
    value
}

pub fn pool_details(details: &wire::PoolDetails) -> Value {
    let mut value = pool(&details.pool.clone().unwrap_or_default());
    value["members"] = memberships(&details.members);
    value["quotas"] = quotas(&details.quotas);
    value
}

fn account(account: &wire::AccountSummary) -> Value {
    let unrestricted = match (account.ended, account.guest) {
        (false, _) => "active",
        (true, true) => "expired",
        (true, false) => "deleted",
    };
    json!({
        "id": hex::encode(&account.account_id),
        "name": account.login_name,
        "display_name": account.display_name,
        "guest": account.guest,
        "state": state(account.restriction.as_ref()).unwrap_or(unrestricted),
        "suspension": suspension(account.restriction.as_ref()),
        "created_at_us": account.created_at_us,
        "last_seen_us": account.last_seen_us,
        "device_count": account.devices,
        "pool_count": account.pools,
    })
}

fn pool(pool: &wire::PoolSummary) -> Value {
    json!({
        "id": hex::encode(&pool.pool_id),
        "name": pool.name,
        "state": state(pool.restriction.as_ref()).unwrap_or("active"),
        "suspension": suspension(pool.restriction.as_ref()),
        "created_at_us": Some(pool.created_at_us).filter(|us| *us != 0),
        "member_count": pool.members,
        "present_count": pool.devices_present,
    })
}

fn state(restriction: Option<&wire::Restriction>) -> Option<&'static str> {
    restriction.map(|it| if it.deleted { "deleted" } else { "suspended" })
}

fn suspension(restriction: Option<&wire::Restriction>) -> Option<Value> {
    restriction.filter(|it| !it.deleted).map(|it| json!({ "reason": it.reason, "since_us": it.since_us }))
}

fn memberships(list: &[wire::MembershipSummary]) -> Value {
    list.iter().map(|it| json!({ "id": hex::encode(&it.id), "name": it.name, "role": it.role })).collect()
}

fn quotas(list: &[wire::QuotaUsage]) -> Value {
    let usage = |it: &wire::QuotaUsage| json!({ "used": it.used, "limit": it.limit, "default": it.is_default });
    Map::from_iter(list.iter().map(|it| (it.name.clone(), usage(it)))).into()
}

fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}
