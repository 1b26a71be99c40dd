//! Checks what happens when a download uses up the relay's allowance.

use crate::pairings::add_user_pairs;
use anyhow::{Context, Result, ensure};
use rockpool_e2e::lab::{Lab, LinkedPair, Router};
use rockpool_e2e::{Process, files};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) fn check_stall_and_resumption(lab: &mut Lab) -> Result<()> {
    let users = add_user_pairs(lab, &[[Router::Symmetric; 2]])?;
    let [host, guest] = users[0].each_ref().map(|user| &user.device);
    // Less than the command accepts, which makes the file small and the refill scarce.
    lab.run_sql("INSERT INTO meta.policy VALUES ('relay_node_bytes', '30MB')")?;
    let mut linked = LinkedPair::begin(host, guest)?;
    let (source, to) = (host.home.with_file_name("film.bin"), guest.home.with_extension("downloads"));
    files::generate(&source, 40 << 20, 40 << 20)?;
    let offer = host.must(&["send", &source.to_string_lossy()])?;
    linked.open[1].wait_for("the offer", PATIENCE, |event| event["event"] == "offer")?;

    let command = guest.command(&["get", offer["id"].as_str().context("an id")?, "--to", &to.to_string_lossy()])?;
    let mut get = Process::start("get", command, &guest.home.with_extension("get.log"), true)?;
    let mut lines = get.take_lines(PATIENCE)?;
    lines.find(|line| line.as_ref().map_or(true, |line| line.contains("allowance"))).context("no stall")??;
    ensure!(
        host.run(&["doctor"])?.stdout.contains("relay_node_bytes"),
        "the sender's doctor does not name the allowance"
    );
    lab.expect_from_doctor("relay_node_bytes")?;
    (0..5).try_for_each(|round| linked.talk(&format!("{round}{}", " long".repeat(300))))?;

    lab.run_sql("DELETE FROM meta.policy WHERE name = 'relay_node_bytes'")?;
    ensure!(get.wait(PATIENCE)?.success(), "the download did not resume");
    ensure!(files::hash(&source)? == files::hash(&to.join("film.bin"))?, "the file arrived changed");
    linked.end()
}
