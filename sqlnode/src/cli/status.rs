//! `rockpool-node status`: the cluster as a table for people or as JSON for programs.

use std::fmt::Write;

use clap::ArgMatches;
use rockpool_cluster::cluster::{NodeStatus, StatusReport};
use rockpool_cluster::error::StartError;
use serde_json::{Value, json};

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let nodes = KnownNodes::read(&data_folder(matches))?;
    let report = block_on(nodes.call_any_node(|client| async move { client.status().await }))?;
    if matches.get_flag("json") {
        print_stdout(&format!("{:#}\n", as_json(&report)))?;
    } else {
        print_stdout(&as_table(&report))?;
    }
    match report.external_store() {
        Some(store) if store.problem.is_some() => Err(StartError::Undecided("no node can use the database".to_owned())),
        None if report.summary().leader.is_none() => Err(StartError::Undecided("the cluster has no leader".to_owned())),
        _ => Ok(()),
    }
}

fn as_json(report: &StatusReport) -> Value {
    let summary = report.summary();
    let member = |node: &NodeStatus| {
        let mut member = json!({
            "node_id": node.addresses.node_id.0,
            "role": node.role(),
            "reachable": node.report.is_ok(),
            "grpc": node.addresses.grpc,
            "pg": node.addresses.pg,
            "http": node.addresses.http,
        });
        match &node.report {
            Err(why) => member["error"] = json!(why),
            Ok(own) => {
                member["version"] = json!(own.version);
                member["cluster_versions"] = json!([own.versions.oldest.0, own.versions.newest.0]);
                member["disk_bytes"] = json!(own.disk_bytes);
                member["disk_free_bytes"] = json!(own.disk_free_bytes);
                member["disk_full"] = json!(own.disk_full);
                member["started_at_us"] = json!(own.started_at_us);
                member["sql_connections"] = json!(own.sql_connections);
            }
        }
        if let Some(store) = node.external_store() {
            member["store"] = json!({ "url": store.url, "problem": store.problem });
        }
        if let Some(replica) = node.replica() {
            member["term"] = json!(replica.term);
            member["commit_index"] = json!(replica.commit_index);
            member["applied_index"] = json!(replica.applied_index);
            member["last_index"] = json!(replica.last_index);
            member["lag_entries"] = json!(summary.commit_index.saturating_sub(replica.applied_index));
        }
        member
    };
    json!({
        "cluster_id": report.cluster_id.to_string(),
        "answered_by": report.answered_by.0,
        "leader": summary.leader.map(|node| node.0),
        "cluster_version": summary.version.map(|version| version.0),
        "term": summary.term,
        "commit_index": summary.commit_index,
        "members": report.nodes.iter().map(member).collect::<Vec<_>>(),
    })
}

fn as_table(report: &StatusReport) -> String {
    let summary = report.summary();
    let mut text = format!("cluster {}, as {} sees it\n", report.cluster_id, report.answered_by);
    if let Some(store) = report.external_store() {
        let _ = writeln!(text, "its data is in {}", store.url);
    }
    let header = ["node", "role", "term", "applied", "lag", "disk", "free", "sql", "grpc", "pg"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for node in &report.nodes {
        let mut row = vec![node.addresses.node_id.to_string(), node.role().to_owned()];
        match node.replica() {
            Some(replica) => row.extend([
                replica.term.to_string(),
                replica.applied_index.to_string(),
                summary.commit_index.saturating_sub(replica.applied_index).to_string(),
            ]),
            None => row.extend(["-", "-", "-"].map(str::to_owned)),
        }
        match &node.report {
            Ok(own) => {
                row.extend([
                    format_bytes(own.disk_bytes),
                    format_bytes(own.disk_free_bytes),
                    own.sql_connections.to_string(),
                ]);
            }
            Err(_) => row.extend(["-", "-", "-"].map(str::to_owned)),
        }
        row.extend([node.addresses.grpc.clone(), node.addresses.pg.clone()]);
        rows.push(row);
    }
    let widths: Vec<usize> =
        (0..header.len()).map(|column| rows.iter().map(|row| row[column].len()).max().unwrap_or(0)).collect();
    for row in rows {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        text += cells.join("  ").trim_end();
        text.push('\n');
    }
    for node in &report.nodes {
        let id = node.addresses.node_id;
        match &node.report {
            Err(why) => text += &format!("{id} can't be reached: {why}\n"),
            Ok(own) if own.disk_full => {
                text += &format!(
                    "{id} has a full disk, and accepts only the operator's commands and writes that free space\n"
                )
            }
            Ok(_) => {}
        }
        if let Some(problem) = node.external_store().and_then(|store| store.problem.as_ref()) {
            let _ = writeln!(text, "{id}: {problem}");
        }
    }
    if let (Some(version), Some(newest)) = (summary.version, summary.newest_known)
        && version < newest
    {
        let _ = writeln!(text, "an upgrade to version {newest} is not finished: see `rockpool-node upgrade --check`");
    }
    if summary.leader.is_none() && report.external_store().is_none() {
        text += "no leader: too few members can reach each other to decide anything\n";
    }
    text
}

fn format_bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} B") } else { format!("{value:.1} {}", UNITS[unit]) }
}

#[cfg(test)]
mod tests {
    use rockpool_cluster::cluster::{Addresses, NodeReport, ReplicaReport, ReplicaRole};
    use rockpool_cluster::identity::ClusterId;
    use rockpool_proto::{ClusterVersion, NodeId};
    use rockpool_runtime::VersionRange;

    use super::*;

    fn node(id: u64, replica: Option<(ReplicaRole, u64, u64)>) -> NodeStatus {
        let addresses =
            Addresses { node_id: NodeId(id), grpc: format!("h:{id}"), pg: "h:9".to_owned(), http: "h:8".to_owned() };
        let report = replica.map(|(role, term, applied)| NodeReport {
            addresses: addresses.clone(),
            version: "1".to_owned(),
            disk_bytes: 3 << 20,
            disk_free_bytes: 5,
            disk_full: id == 1,
            disk_reserve_bytes: 0,
            started_at_us: 0,
            replicas: vec![ReplicaReport {
                group_id: 1,
                role,
                term,
                commit_index: applied,
                applied_index: applied,
                ..Default::default()
            }],
            log_syncs: 0,
            log_sync_us: 0,
            backups: Vec::new(),
            external_store: None,
            sql_connections: 2,
            versions: VersionRange { oldest: ClusterVersion(1), newest: ClusterVersion(2) },
            cluster_version: Some(ClusterVersion(1)),
        });
        NodeStatus { addresses, report: report.ok_or_else(|| "connection refused".to_owned()) }
    }

    #[test]
    fn status_shows_newest_term_leader_and_unreachable_nodes() {
        let nodes = vec![
            node(1, Some((ReplicaRole::Leader, 3, 90))),
            node(2, Some((ReplicaRole::Leader, 4, 100))),
            node(3, None),
        ];
        let report = StatusReport { cluster_id: ClusterId([1; 16]), answered_by: NodeId(2), nodes };
        let json = as_json(&report);
        assert_eq!((json["leader"].as_u64(), json["term"].as_u64()), (Some(2), Some(4)));
        assert_eq!(json["members"][0]["lag_entries"], 10);
        assert_eq!(json["members"][2]["role"], "unreachable");
        let table = as_table(&report);
        assert!(table.contains("n3 can't be reached: connection refused"), "{table}");
        assert!(table.contains("n1 has a full disk") && !table.contains("n2 has a full disk"), "{table}");
        assert!(table.contains("3.0 MiB"), "{table}");
        assert!(table.contains("an upgrade to version 2 is not finished"), "{table}");
        assert_eq!((&json["cluster_version"], &json["members"][0]["cluster_versions"]), (&json!(1), &json!([1, 2])));
    }
}
