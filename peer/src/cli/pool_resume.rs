//! The `pool resume` command, which gets a pool going again after its cluster was restored from a backup.

use rockpool_device::operations::resume::{self, ResumePlan};
use rockpool_proto::PoolId;
use serde_json::json;

use super::confirm::confirm;
use super::known_pools::{find_pool, id_bytes};
use super::{Context, print};
use crate::api::ApiError;
use crate::client::Cluster;

pub(super) async fn run(context: &Context, cluster: &Cluster, pool: &str, yes: bool) -> Result<(), ApiError> {
    let (id, name) = match find_pool(cluster, pool).await {
        Ok(listed) => (PoolId(id_bytes(&listed)?), listed.name),
        Err(error) => resume::find_forked_pool(&context.home, pool)?.ok_or(error)?,
    };
    let (plan, shown) = (resume::plan(cluster, id).await?, print::sanitize_line(&name));
    let (action, details, done) = match &plan {
        ResumePlan::EndWait { devices, and_more } => {
            let question = format!(
                "{shown} waits for {}{}.\nIf one of them knows of a later change, such as a new member, that change is \
                 lost.\nStop waiting?",
                devices.join(", "),
                if *and_more { " and others" } else { "" }
            );
            confirm(context, &question, yes)?;
            ("ended_wait", devices.clone(), format!("{shown} accepts changes again"))
        }
        ResumePlan::FollowCluster(change) => {
            let undone: String = change.undone.iter().map(|what| format!("\nThis undoes {what}.")).collect();
            let question = format!(
                "The cluster has signed two different histories of who belongs to {shown}. Continue only if its \
                 operator confirms a restore from a backup.{undone}\nMessages stay on this device.\nFollow the \
                 cluster's history?"
            );
            confirm(context, &question, yes)?;
            let done = format!("{shown} follows the cluster now. Check its members, and open it again");
            ("followed_cluster", change.undone.clone(), done)
        }
        _ => ("none", Vec::new(), format!("{shown} is not waiting for anything")),
    };
    resume::execute(cluster, id, plan, &print::warn).await?;
    let value = json!({ "pool_id": id.to_string(), "name": name, "action": action, "details": details });
    context.print(&value, |_| say!("{done}"));
    Ok(())
}
