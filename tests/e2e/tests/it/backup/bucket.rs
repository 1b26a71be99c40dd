//! AWS's conventions for S3, on a server of the test's own that also hands out credentials. Each command gets an empty
//! environment with only that server's address.

use super::support::start_node;
use anyhow::{Result, ensure};
use rockpool_e2e::process::binary;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Sender, channel};

const EXPIRY: &str = "2999-01-01T00:00:00Z";

/// Answers one request. It refuses uploads, and passes their headers on.
fn answer(mut socket: &TcpStream, uploads: &Sender<String>) -> Result<()> {
    let mut reader = BufReader::new(socket);
    let lines: Vec<_> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = lines.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    io::copy(&mut reader.take(length.unwrap_or(0)), &mut io::sink())?;
    let head = lines.join("\n");
    let key = |id| format!(r#"{{"AccessKeyId":"{id}","SecretAccessKey":"s","Token":"t","Expiration":"{EXPIRY}"}}"#);
    let (status, body) = match (head.split([' ', '?']).nth(1).unwrap_or_default(), head.contains("the-token")) {
        ("/latest/api/token", _) => (200, "the-token".to_owned()),
        ("/latest/meta-data/iam/security-credentials/", true) => (200, "role".to_owned()),
        ("/latest/meta-data/iam/security-credentials/role", true) => (200, key("instance")),
        ("/pod", true) => (200, key("pod")),
        ("/sts", true) => (
            200,
            format!(
                "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>account</AccessKeyId>\
                 <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{EXPIRY}</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></R>"
            ),
        ),
        ("/bucket", _) => (200, "<ListBucketResult></ListBucketResult>".to_owned()),
        _ if head.starts_with("PUT /bucket/") => {
            uploads.send(head)?;
            (400, "<Error><Code>InvalidRequest</Code><Message>The quota is used up.</Message></Error>".to_owned())
        }
        _ => (404, String::new()),
    };
    Ok(write!(socket, "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())?)
}

#[test]
fn uploads_use_the_role_the_configured_region_and_a_checksum() -> Result<()> {
    let (folder, listener) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
    let (home, url, (sender, uploads)) = (folder.path(), format!("http://{}", listener.local_addr()?), channel());
    std::thread::spawn(move || listener.incoming().flatten().take(100).try_for_each(|it| answer(&it, &sender)));
    let _node = start_node(&home.join("node"))?;
    fs::create_dir(home.join(".aws"))?;
    fs::write(home.join(".aws/config"), "[default]\nregion = eu-north-1\n")?;
    fs::write(home.join("token"), "the-token")?;
    for (key, variables) in [
        ("fixed", "AWS_ACCESS_KEY_ID=fixed AWS_SECRET_ACCESS_KEY=swordfish".to_owned()),
        ("instance", String::new()),
        ("pod", format!("AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/pod AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token")),
        ("account", "AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=role".to_owned()),
    ] {
        let mut command = Command::new(binary("rockpool-node")?);
        command.env_clear().env("HOME", home).env("AWS_ENDPOINT_URL", &url).current_dir(home);
        command.env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url).env("AWS_ENDPOINT_URL_STS", format!("{url}/sts"));
        command.envs(variables.split(' ').filter_map(|variable| variable.split_once('=')));
        let said = String::from_utf8(command.args(["backup", "--data=node", "--to=s3://bucket/x"]).output()?.stderr)?;
        ensure!(said.contains("InvalidRequest: The quota is used up.") && !said.contains("region"), "{key}: {said}");
        let upload: String = uploads.try_iter().collect();
        for part in [&format!("Credential={key}/"), "/eu-north-1/s3/", "x-amz-checksum-sha256: "] {
            ensure!(upload.contains(part), "{part}: {upload}");
        }
    }
    Ok(())
}
