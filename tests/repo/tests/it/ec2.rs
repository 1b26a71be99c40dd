//! Checks that the EC2 page, its cloud-init files and the TURN page agree. `make dist-test ONLY=ec2` runs them.

use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

fn read(name: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operating").join(name);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// Returns the rest of each line that starts with `prefix`, ignoring indentation.
fn after<'a>(text: &'a str, prefix: &str) -> Vec<&'a str> {
    text.lines().filter_map(|line| line.trim().strip_prefix(prefix)).collect()
}

fn only_after<'a>(text: &'a str, prefix: &str) -> Result<&'a str> {
    match after(text, prefix)[..] {
        [rest] => Ok(rest),
        ref found => anyhow::bail!("{} lines start with {prefix}", found.len()),
    }
}

/// Returns the private address in a `create_interface` line of the page.
fn private_address<'a>(page: &'a str, host: &str) -> Result<&'a str> {
    only_after(page, &format!("create_interface {host} "))?.rsplit(' ').next().context("no address")
}

fn listen_port<'a>(node: &'a str, setting: &str) -> Result<&'a str> {
    Ok(only_after(node, &format!("{setting} = \"0.0.0.0:"))?.trim_end_matches('"'))
}

#[test]
fn security_groups_open_exactly_the_configured_ports() -> Result<()> {
    let (page, node) = (read("ec2.md")?, read("ec2/node.yaml")?);
    let rules: BTreeSet<String> = after(&page, "allow ")
        .into_iter()
        .map(|rule| rule.split('#').next().unwrap_or(rule).trim().replace(['"', '$'], ""))
        .collect();
    let expected = BTreeSet::from([
        "nodes tcp 22 --cidr admin_cidr".to_owned(),
        "services tcp 22 --cidr admin_cidr".to_owned(),
        "nodes tcp 443 --cidr 0.0.0.0/0".to_owned(),
        "nodes udp 3478 --cidr 0.0.0.0/0".to_owned(),
        "nodes tcp 7400 --source-group nodes".to_owned(),
        format!("nodes tcp {} --source-group services", listen_port(&node, "http")?),
    ]);
    assert_eq!(rules, expected);
    Ok(())
}

#[test]
fn user_data_names_the_pages_private_addresses() -> Result<()> {
    let (page, node, services) = (read("ec2.md")?, read("ec2/node.yaml")?, read("ec2/services.yaml")?);
    let target = |host| Ok(format!("{}:{}", private_address(&page, host)?, listen_port(&node, "http")?));
    let targets = ["node1", "node2", "node3"].into_iter().map(target).collect::<Result<Vec<String>>>()?;
    assert_eq!(serde_json::from_str::<Vec<String>>(only_after(&services, "- targets: ")?)?, targets);
    Ok(())
}

#[test]
fn coturn_recipe_has_its_restrictions() -> Result<()> {
    let general = read("turn.md")?;
    let options = [
        "use-auth-secret",
        "no-tcp-relay",
        "no-multicast-peers",
        "no-cli",
        "user-quota=",
        "max-bps=",
        "denied-peer-ip=",
    ];
    for option in options {
        assert!(!after(&general, option).is_empty(), "turn.md lacks {option}");
    }
    assert_eq!(only_after(&general, "external-ip=")?, "PUBLIC_ADDRESS/PRIVATE_ADDRESS");
    Ok(())
}

#[test]
fn user_data_fits_ec2_and_takes_only_public_parameters() -> Result<()> {
    for name in ["ec2/node.yaml", "ec2/services.yaml"] {
        let text = read(name)?;
        assert!(text.starts_with("#cloud-config\n"), "cloud-init would ignore {name}");
        assert!(text.len() < 16_000, "{name} is too large for user data");
        for parameter in text.split('@').skip(1).step_by(2) {
            assert!(["HOST", "PUBLIC_IP"].contains(&parameter), "{name} has the parameter {parameter}");
        }
    }
    Ok(())
}
