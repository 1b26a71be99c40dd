use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use rockpool_e2e::process::free_port;
use rockpool_e2e::{Device, Node};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use super::{PASSWORD, assert_fails, run, sign_up_by, start};

/// Starts a reverse proxy that ends TLS, and names 192.0.2.7 as the client. It writes its certificate to a file.
fn start_proxy(address: &str, node: &Node, certificate: &Path) -> Result<Runtime> {
    let (runtime, made) = (Runtime::new()?, rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?);
    std::fs::write(certificate, made.cert.pem())?;
    let config = rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], made.signing_key.into())?;
    let (tls, listener) =
        (tokio_rustls::TlsAcceptor::from(Arc::new(config)), runtime.block_on(TcpListener::bind(address))?);
    let node: std::net::SocketAddr = node.web.parse()?;
    runtime.spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let handshake = tls.accept(socket);
            tokio::spawn(async move {
                let (mut client, mut line) = (handshake.await?, String::new());
                client.read_line(&mut line).await?;
                let Ok(mut node) = TcpStream::connect(node).await else {
                    return client.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n").await;
                };
                node.write_all(format!("{line}X-Forwarded-For: 192.0.2.7\r\n").as_bytes()).await?;
                tokio::io::copy_bidirectional(&mut client, &mut node).await.map(drop)
            });
        }
    });
    Ok(runtime)
}

#[test]
fn devices_work_through_a_reverse_proxy_and_still_verify_the_cluster() -> Result<()> {
    let (folder, proxy) = (tempfile::tempdir()?, format!("127.0.0.1:{}", free_port()?));
    let (folder, url) = (folder.path(), format!("https://{proxy}"));
    let mut node =
        start(&folder.join("node"), &["--web-url", &url, "--one-address", "yes", "--trusted-proxies", "127.0.0.1"])?;
    let _proxy = start_proxy(&proxy, &node, &folder.join("proxy.pem"))?;

    let mut ann = Device::unconfigured(folder, "ann");
    assert_fails(ann.must(&["server", "add", &url]), "no cluster can be verified");
    assert_fails(
        ann.must(&["server", "add", &format!("rockpool://{proxy}/#{}", "0".repeat(64))]),
        "does not have the fingerprint",
    );
    ann.authorities = Some(folder.join("proxy.pem"));
    assert_eq!(ann.must(&["server", "add", &url])?["addresses"], serde_json::json!([proxy]));
    ann.sign_up("ann", "Ann", PASSWORD)?;
    assert!(ann.must(&["account", "export"])?.to_string().contains("192.0.2.7"));
    ann.must(&["pool", "create", "reef"])?;
    let bob = sign_up_by(folder, "bob", &ann.must(&["pool", "invite", "reef"])?.to_string())?;
    let _anns = ann.open("reef")?;
    bob.open("reef")?.wait_linked("ann")?;

    node.kill9()?;
    assert_fails(bob.must(&["whoami"]), "502 Bad Gateway: the node behind it is down");
    Ok(())
}

#[test]
fn commands_work_on_a_host_that_cannot_reach_its_advertised_address() -> Result<()> {
    let (folder, mapped) = (tempfile::tempdir()?, format!("127.0.0.1:{}", free_port()?));
    let node = start(&folder.path().join("node"), &["--advertise", &mapped])?;
    assert!(run(&node, &["invite"])?.contains(&format!("cluster={mapped}/")));
    assert_eq!(node.status()?["members"][0]["role"], "leader");
    run(&node, &["token"])?;
    run(&node, &["backup", "--to", &folder.path().join("backup").to_string_lossy()]).map(drop)
}
