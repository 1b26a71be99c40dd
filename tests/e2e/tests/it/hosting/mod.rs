//! `setup`, the policy, and one address for all devices. `make dist-test ONLY=home` has the cases that need other machines.

mod address;
mod policy;
mod setup;

use std::path::Path;

use anyhow::{Result, ensure};
use rockpool_e2e::{Device, Node};

const PASSWORD: &str = "correct horse battery";

fn start(data: &Path, flags: &[&str]) -> Result<Node> {
    let mut node = Node::new(data)?;
    node.start_with(&Vec::from_iter(flags.iter().map(|flag| (*flag).to_owned())), None)?;
    node.wait_ready().map(|()| node)
}

/// Runs a command of the node, and returns its output, or fails with its error.
fn run(node: &Node, words: &[&str]) -> Result<String> {
    let output = node.run(words)?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Signs up a new device that knows nothing but the invite.
fn sign_up_by(folder: &Path, name: &str, invite: &str) -> Result<Device> {
    let (device, file) = (Device::unconfigured(folder, name), folder.join("invite"));
    std::fs::write(&file, invite)?;
    device.must_with(&["signup", name, "--password-file", "-", "--invite-file", &file.to_string_lossy()], PASSWORD)?;
    Ok(device)
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, text: &str) {
    let error = result.err().map(|error| format!("{error:#}"));
    assert!(error.as_ref().is_some_and(|error| error.contains(text)), "expected {text:?}, got {error:?}");
}
