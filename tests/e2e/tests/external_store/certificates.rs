//! The node accepts and refuses the same URLs and certificates as `psql`.

use crate::support::{assert_start_refused, flags_with, set, start_node, stop};
use anyhow::{Context, Result, ensure};
use rockpool_e2e::Postgres;
use rockpool_e2e::postgres::{PASSWORD, search_path};
use std::process::Command;

/// The recipes of "Creating Certificates" in PostgreSQL's manual, and faulty variants. The servers' share one key.
const RECIPES: &str = r"
    request() { openssl req -new -key $1.key -subj /CN=$2; }
    sign() { by=$1 to=$2; shift 2; openssl x509 -req -CA $by.crt -CAkey $by.key -CAcreateserial -out $to.crt $@; }
    for name in middle limited client other; do openssl genpkey -algorithm rsa -out $name.key; done
    echo basicConstraints=critical,CA:true >ca.ext
    { cat ca.ext; echo 'nameConstraints=permitted;DNS:example.org'; } >limited.ext
    echo subjectAltName=DNS:example.org >renamed.ext
    echo subjectAltName=DNS:localhost >named.ext
    echo extendedKeyUsage=clientAuth >purpose.ext
    openssl req -new -x509 -key server.key -subj /CN=localhost -out own.crt
    openssl req -new -x509 -key other.key -subj /CN=ca -out other.crt
    request middle middle | sign ca middle -extfile ca.ext
    request limited limited | sign ca limited -extfile limited.ext
    request client rockpool | sign ca client
    request server localhost | sign ca plain
    request server localhost | sign ca expired -days -1
    request server localhost | sign ca renamed -extfile renamed.ext
    request server localhost | sign ca purpose -extfile purpose.ext
    request server localhost | sign limited by-limited -extfile named.ext
    for by in middle client other; do request server localhost | sign $by by-$by; done
    for by in middle client other limited; do cat $by.crt >>by-$by.crt; done
    chmod a+r *.crt
";

#[test]
fn urls_and_certificates_are_judged_as_by_psql() -> Result<()> {
    let (folder, postgres) = (tempfile::tempdir()?, Postgres::start(0)?);
    let files = postgres.authority_file().parent().context("a folder")?.to_owned();
    let made = Command::new("sh").args(["-ec", RECIPES]).current_dir(&files).output()?;
    ensure!(made.status.success(), "{made:?}");
    let mut node = start_node(folder.path(), "node", &postgres, None)?;
    stop(&mut node)?;
    let mut check = |certificate: &str, host: &str, query: &str, refusal: Option<&str>| {
        set(&postgres, "ssl_cert_file", &format!("../{certificate}.crt"))?;
        let query = query.replace('~', &files.to_string_lossy());
        let url = format!("postgres://rockpool@{host}:{}/rockpool?{query}", postgres.port(0));
        let mut psql = Command::new("psql");
        let psql = psql
            .env_clear()
            .env("PATH", search_path()?)
            .env("PGPASSWORD", PASSWORD)
            .args([&url, "-Xwc", ""])
            .output()?;
        ensure!(psql.status.success() == refusal.is_none(), "{certificate}, {url}: {psql:?}");
        let flags = flags_with(&postgres, &format!("--store={url}"));
        let judged = match refusal {
            Some(cause) => assert_start_refused(&node, &flags, 2, cause),
            None => node.start_with(&flags, None).and_then(|()| node.wait_ready()).and_then(|()| stop(&mut node)),
        };
        judged.with_context(|| format!("{certificate}, {url}"))
    };
    let full = "sslmode=verify-full&sslrootcert=~/ca.crt";
    check("own", "localhost", "sslmode=verify-full&sslrootcert=~/own.crt", None)?;
    for (certificate, refusal) in [
        ("plain", None),
        ("by-middle", None),
        ("own", Some("UnknownIssuer")),
        ("by-other", Some("UnknownIssuer")),
        ("by-client", Some("UnknownIssuer")),
        ("by-limited", Some("UnknownIssuer")),
        ("purpose", Some("InvalidPurpose")),
        ("expired", Some("Renew")),
        ("renamed", Some("must name")),
    ] {
        check(certificate, "localhost", full, refusal)?;
    }
    check("plain", "127.0.0.1", full, Some("must name"))?;
    check("plain", "127.0.0.1", "sslmode=verify-ca&sslrootcert=~%2Fca.crt&channel_binding=require", None)?;
    check(
        "own",
        "localhost",
        "sslmode=prefer&target_session_attrs=read-write&connect_timeout=20&application_name=a",
        None,
    )?;
    check("own", "", "host=~", None)?;

    std::fs::write(files.join("0/pg_hba.conf"), "local all all trust\nhostssl all all all cert\n")?;
    set(&postgres, "ssl_ca_file", "../ca.crt")?;
    set(&postgres, "ssl_max_protocol_version", "TLSv1.2")?;
    check("plain", "localhost", full, Some("client certificate"))?;
    check("plain", "localhost", &format!("{full}&sslcert=~/client.crt&sslkey=~/client.key"), None)
}
