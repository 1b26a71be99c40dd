//! Who can reach the node and sign up.

use rockpool_proto::operations::v1::OverviewReply;

use super::{Finding, Level};

pub fn check_access(overview: &OverviewReply) -> Vec<Finding> {
    let is_open = overview.is_public && overview.sign_ups == "open";
    let reach = if overview.is_public { "" } else { ", and only this machine can reach the node" };
    let advice = "Anybody can create an account. Unless you want that, run `rockpool-node policy sign_ups=invited`";
    let sign_ups =
        Finding::new("sign-ups", Level::of(false, is_open), format!("they are {}{reach}", overview.sign_ups), advice);
    let renewal = overview.certificate.iter().filter(|it| !it.problem.is_empty()).map(|it| {
        let detail = format!("the last attempt to get a certificate for browsers failed: {}", it.problem);
        Finding::new("certificates", Level::Warning, detail, "`rockpool-node setup` tries again, and names the remedy")
    });
    renewal.chain(Some(sign_ups).filter(|_| !overview.sign_ups.is_empty())).collect()
}
