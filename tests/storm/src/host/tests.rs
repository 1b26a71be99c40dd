//! Tests the preloaded fault-injection library with shell tools.

use std::collections::BTreeSet;

use super::*;

fn host() -> Result<(tempfile::TempDir, Host)> {
    let folder = tempfile::tempdir()?;
    let host = Host::new(
        folder.path().canonicalize()?.join("data"),
        &build_library(folder.path(), PRELOAD_LIBRARY_SOURCE)?,
        &[],
    )?;
    fs::create_dir(&host.data)?;
    Ok((folder, host))
}

/// Runs a shell script on the emulated host. In it, `put TEXT FILE OPTIONS` writes with dd.
fn sh(host: &Host, script: &str) -> Result<String> {
    let script = format!("put() {{ printf $1 | dd status=none conv=notrunc of=$2 $3 $4 $5; }}; {script}");
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).current_dir(&host.data).envs(host.environment.clone()).env("LC_ALL", "C");
    let output = shell.output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?.trim().replace('\n', " "))
}

#[test]
fn power_loss_forgets_exactly_what_was_not_synced() -> Result<()> {
    let (_folder, mut host) = host()?;
    for (script, left) in [
        ("put x a; put more a oflag=append; put y a", "a:old b:other"),
        ("put x a conv=fdatasync; put yy a", "a:xld b:other"),
        ("put x a oflag=dsync", "a:xld b:other"),
        ("put xxxx a; put y a bs=1 seek=1 oflag=dsync; put zz a", "a:oyd b:other"),
        ("truncate -s 1 a; truncate -s 99 b", "a:old b:other"),
        ("echo new > a", "a:old b:other"),
        ("put new c conv=fsync", "a:old b:other"),
        ("put x a; mv a b; put new a; ln a c; rm b", "a:old b:other"),
        ("mv a b; sync .; put x b", "b:old"),
        ("put new c; mv c a; sync .", "b:other"),
        ("put new c conv=fsync; mv c a; rm b; sync .", "a:new"),
    ] {
        assert_eq!(sh(&host, &format!("rm -f *; put old a; put other b; sync a b .; {script}"))?, "");
        host.lose_power(None)?;
        assert_eq!(sh(&host, "grep -H '' *")?, left, "after: {script}");
    }
    host.set_fault_setting(Knob::SkipSyncs, 1)?;
    assert_eq!(sh(&host, "put x a conv=fsync; put yy a oflag=dsync; cat a")?, "yyw");
    host.lose_power(None)?;
    assert_eq!(sh(&host, "cat a")?, "new");
    Ok(())
}

#[test]
fn an_overwrite_is_torn_between_sectors_in_any_order() -> Result<()> {
    let (_folder, mut host) = host()?;
    let (mut seen, mut tear_rng) = (BTreeSet::new(), Rng::new(1, "torn"));
    for _ in 0..40 {
        fs::write(host.data.join("a"), [1; 1024])?;
        sh(&host, "dd if=/dev/zero of=a bs=1024 count=1 conv=notrunc")?;
        host.lose_power(Some(&mut tear_rng))?;
        seen.insert(fs::read(host.data.join("a"))?);
    }
    assert_eq!(seen, [(0, 0), (0, 1), (1, 0), (1, 1)].map(|(one, two)| [[one; 512], [two; 512]].concat()).into());
    Ok(())
}

#[test]
fn emulates_full_disk_and_clock_jump() -> Result<()> {
    let (_folder, host) = host()?;
    let before: i64 = sh(&host, "put old a; date +%s")?.parse()?;
    host.set_fault_setting(Knob::ClockSeconds, 1_000_000)?;
    assert!(sh(&host, "date +%s")?.parse::<i64>()? >= before + 1_000_000);
    for (full, script, fails) in [
        (1, "put x a", false),
        (1, "put x a seek=8", true),
        (1, "put x b", true),
        (2, "put x a", true),
        (0, "put x b", false),
    ] {
        host.set_fault_setting(Knob::Full, full)?;
        assert_eq!(sh(&host, script)?.contains("No space left"), fails, "{script}");
    }
    Ok(())
}
