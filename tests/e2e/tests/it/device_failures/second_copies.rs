//! Tests that getting an offer again never puts its files out of reach.

use super::*;

/// What becomes of a download. Each is also the name of an offer.
const CASES: [&str; 7] = ["picked", "narrowed", "removed", "moved", "unplugged", "deleted", "late"];

fn check_second_downloads(send: &[&str]) -> Result<()> {
    let fixture = Fixture::new()?;
    let ((mut at_ann, mut at_bob), root, bob) = (fixture.open_and_link()?, fixture.folder.path(), &fixture.bob);
    let get = |device: &Device, name: &str, to: &str, more: &[&str]| {
        device.must(&[&["get", name, "--to", path_as_utf8(&root.join(to))?], more].concat())
    };
    for name in CASES {
        std::fs::create_dir(root.join(name))?;
        ["x", "y"]
            .into_iter()
            .try_for_each(|file| std::fs::write(root.join(name).join(file), [name, file].concat()))?;
        fixture.ann.must(&[send, &[path_as_utf8(&root.join(name))?]].concat())?;
        at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["name"] == name)?;
        get(bob, name, "in", &[])?;
    }
    at_ann.process.terminate(DEADLINE)?;
    at_bob.process.terminate(DEADLINE)?;
    std::fs::create_dir(root.join("other"))?;
    std::fs::rename(root.join("in/moved"), root.join("other/moved"))?;
    let mut at_bob = bob.open(POOL)?;
    get(bob, "picked", "other", &["--only", "x"])?;
    get(bob, "narrowed", "in", &["--only", "x"])?;
    ["moved", "removed", "unplugged"].into_iter().try_for_each(|name| get(bob, name, "other", &[]).map(drop))?;
    std::fs::remove_dir_all(root.join("other/removed"))?;
    get(bob, "removed", "third", &[])?;
    let deleted = get(bob, "deleted", "other", &[])?;
    at_bob.process.terminate(DEADLINE)?;
    std::fs::remove_dir_all(root.join("third"))?;
    std::fs::rename(root.join("in/late"), root.join("away"))?;

    let phone = Device::new(root, "phone", &fixture.cluster.address()?)?;
    phone.link(bob)?;
    let _open = (bob.open(POOL)?, phone.open(POOL)?);
    std::fs::remove_dir_all(root.join("other/unplugged"))?;
    std::fs::rename(root.join("away"), root.join("in/late"))?;
    bob.must(&["downloads", "delete", deleted["offer"].as_str().context("an id")?, "--yes"])?;
    for name in CASES {
        wait_until(name, DEADLINE, || get(&phone, name, "last", &[]).ok())?;
        assert_eq!(std::fs::read_to_string(root.join("last").join(name).join("y"))?, [name, "y"].concat());
    }
    Ok(())
}

#[test]
fn offer_is_served_from_whichever_copy_is_intact() -> Result<()> {
    check_second_downloads(&["send"])
}

#[test]
fn whisper_is_served_from_whichever_copy_is_intact() -> Result<()> {
    check_second_downloads(&["whisper", "bob", "--file"])
}
