//! Tests that the address leads to this node, and names the cause and the remedy if not.

use std::error::Error;
use std::net::{IpAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, StatusCode};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use rockpool_admin::doctor::{Finding, Level, check_health, check_own_stun};
use rockpool_backup::backup::usage_error;
use rockpool_cluster::cluster::describe_anonymously;
use rockpool_cluster::config::{DEFAULT_WEB_ADDRESS, NodeConfig, WebAddress, WebUrl};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::Fingerprint;
use rockpool_cluster::listen::web::lan_authority_file;
use rockpool_os::ProxyConnector;
use rockpool_proto::operations::v1::WebCertificate;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::plan::{Case, Plan, Site};
use crate::cli::folder::KnownNodes;
use crate::cli::hosting::overview;

const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(180);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const BODY_BYTES_MAX: usize = 4_096;
const PRIVATE_ENDINGS: [&str; 5] = [".local", ".lan", ".home", ".home.arpa", ".internal"];

/// Refuses an address that cannot work, before anything is changed.
pub(super) async fn check_name(plan: &Plan, current: &NodeConfig) -> Result<(), StartError> {
    let Some(Site { url, .. }) = plan.site.as_ref().filter(|_| !plan.skips_check) else { return Ok(()) };
    let host = &url.host;
    let authority = plan.acme.as_ref().or(current.web.acme.as_ref());
    if plan.uses_acme(current) && authority.is_none_or(|it| it.contains("letsencrypt")) && is_private(host) {
        return Err(usage_error(format!(
            "{host} is not on the internet, so it can get no public certificate. Give the public name or address and \
             forward its port 443 to this machine, or use --lan"
        )));
    }
    rockpool_os::resolve(&url.address()).await.map(drop).map_err(|error| {
        StartError::Unreachable(format!(
            "{host} has no address ({error}). Check its spelling, or add a DNS record for it and try again in some minutes. \
             Nothing is changed"
        ))
    })
}

fn is_private(host: &str) -> bool {
    match host.parse() {
        Ok(IpAddr::V4(ip)) => ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..128, ..]),
        Ok(IpAddr::V6(ip)) => ip.is_unique_local() || ip.is_unicast_link_local(),
        Err(_) => !host.contains('.') || PRIVATE_ENDINGS.iter().any(|ending| host.ends_with(ending)),
    }
}

/// Returns whether the node runs and has its certificate. Otherwise a restart makes it ask for one at once.
pub(super) async fn is_serving(data: &Path) -> bool {
    let Ok(nodes) = KnownNodes::read(data) else { return false };
    overview(&nodes).await.is_ok_and(|it| it.certificate.is_none_or(|certificate| certificate.problem.is_empty()))
}

/// Refuses to restart a node on a full disk, where it would not become ready.
pub(super) async fn check_disk(data: &Path) -> Result<(), StartError> {
    match KnownNodes::read(data).and_then(|nodes| nodes.local_node_client()) {
        Ok(node) if node.report().await.is_ok_and(|report| report.disk_full) => {
            Err(StartError::Unfinished(format!("the disk of {} is full; free some space", data.display())))
        }
        _ => Ok(()),
    }
}

/// Fails unless a LAN's node serves the CA in its folder, which the operator may have replaced since the start.
pub(super) fn check_lan_authority(current: &NodeConfig) -> Result<(), Box<dyn Error>> {
    let (Some(Site { case: Case::Lan, url }), WebAddress::At(address)) = (Site::of(current), &current.web.address)
    else {
        return Ok(());
    };
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(lan_authority_file(&current.data, &url.host))?)?;
    let config = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    let mut socket = TcpStream::connect_timeout(address, CONNECT_TIMEOUT)?;
    socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    ClientConnection::new(config.into(), url.host.try_into()?)?.complete_io(&mut socket)?;
    Ok(())
}

/// Returns whether the plan's public host leads to the node from this machine with the present settings.
pub(super) async fn is_reachable_now(plan: &Plan, current: &NodeConfig) -> bool {
    match (&plan.site, Site::of(current), KnownNodes::read(&current.data)) {
        (Some(Site { case: Case::Public, url }), Some(now), Ok(nodes))
            if url.host == now.url.host && !plan.skips_check =>
        {
            describe_anonymously(&now.url.address(), nodes.tls()).await.is_some()
        }
        _ => false,
    }
}

/// Checks the running node, and returns warnings.
pub(super) async fn check_node(
    plan: &Plan,
    nodes: &KnownNodes,
    was_reachable: bool,
) -> Result<Vec<String>, StartError> {
    let mut warnings = Vec::new();
    let Some(Site { case, url }) = &plan.site else { return Ok(warnings) };
    if *case != Case::Proxy {
        wait_for_certificate(url, nodes).await?;
    }
    if plan.skips_check {
        return Ok(vec![format!("{url} was not tested.")]);
    }
    super::progress(&format!("Testing {url}…"));
    if *case == Case::Proxy {
        check_proxy(url, nodes).await.map_err(|why| {
            let advice = match why.contains("invalid peer certificate") {
                true => {
                    "Give the proxy a certificate that browsers trust. For your own CA, set SSL_CERT_FILE.".to_owned()
                }
                false => proxy_advice(plan, url),
            };
            StartError::Unreachable(format!("{url} does not lead to this node: {why}.\n{advice}"))
        })?;
    } else if describe_anonymously(&url.address(), nodes.tls()).await.is_none() {
        let cause = format!("{url} does not lead to this node from this machine");
        if *case == Case::Lan {
            return Err(StartError::Unreachable(format!(
                "{cause}. Give --lan this machine's own address, and open TCP port {}",
                url.port
            )));
        }
        if was_reachable {
            return Err(StartError::Unreachable(format!(
                "{cause}, as it did with the earlier settings. Forward TCP port {} to the port of --listen first, or add --skip-check",
                url.port
            )));
        }
        warnings.push(format!("{cause}. Some routers allow that only from outside; devices at home then need the name in the router's DNS."));
    }
    warnings.extend(as_warnings(check_own_stun(&overview(nodes).await?).await));
    Ok(warnings)
}

/// Returns what `doctor` would say about the node's own state, such as a clock that it doubts.
pub(super) async fn health_warnings(nodes: &KnownNodes) -> Result<Vec<String>, StartError> {
    Ok(as_warnings(check_health(nodes.own_addresses().node_id, nodes.local_node_client()?).await))
}

fn as_warnings(findings: Vec<Finding>) -> Vec<String> {
    findings.into_iter().filter_map(|it| Some(format!("{}. {}.", it.detail, it.advice?))).collect()
}

/// Tests a running node's address for `doctor`. A failure is a warning, because some addresses work from outside only.
pub(in crate::cli) async fn check_site(config: &NodeConfig, nodes: &KnownNodes) -> Option<Finding> {
    let Site { case, url } = Site::of(config)?;
    let (failure, advice) = match case {
        Case::Proxy => {
            (check_proxy(&url, nodes).await.err(), "Check the proxy. `rockpool-node setup` prints its configuration")
        }
        Case::Public | Case::Lan => (
            describe_anonymously(&url.address(), nodes.tls()).await.is_none().then(|| "no node answers".to_owned()),
            "Check the address, the firewall and the router's port forwarding. Some routers forward only from outside",
        ),
    };
    let Some(why) = failure else { return Some(Finding::ok("address", format!("{url} leads to the cluster"))) };
    let detail = format!("{url} does not lead to the cluster from this host: {why}");
    Some(Finding { check: "address", level: Level::Warning, detail, advice: Some(advice) })
}

async fn wait_for_certificate(url: &WebUrl, nodes: &KnownNodes) -> Result<(), StartError> {
    super::progress("Getting the certificate…");
    let deadline = Instant::now() + CERTIFICATE_TIMEOUT;
    loop {
        let WebCertificate { expires_at_s, problem, source } = overview(nodes).await?.certificate.unwrap_or_default();
        let problem = match SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed() {
            now_s if expires_at_s > now_s => return Ok(()),
            _ if source == "files" => {
                return Err(usage_error(
                    "the certificate in `web_cert` has expired; renew it, or add --acme letsencrypt",
                ));
            }
            _ if problem.is_empty() && Instant::now() > deadline => "the authority did not answer in time".to_owned(),
            _ => problem,
        };
        if !problem.is_empty() {
            return Err(StartError::Unreachable(format!(
                "no certificate for {}: {problem}\n{}",
                url.host,
                certificate_remedy(&problem)
            )));
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// Chooses the remedy by the error types of RFC 8555, 6.7.
fn certificate_remedy(problem: &str) -> &'static str {
    let kind =
        problem.split_once("acme:error:").and_then(|(_, rest)| rest.split(|it: char| !it.is_alphabetic()).next());
    match kind {
        Some("dns") => "The authority finds no address for that name. Add its A or AAAA record at your DNS provider.",
        Some("connection" | "tls" | "unauthorized" | "incorrectResponse" | "malformed") => {
            "The authority did not reach this node. Point the name's A and AAAA records here, open TCP port 443 in the \
             firewall, and forward it in the router. If another web server has that port, use --proxy."
        }
        Some("rateLimited") => {
            "The authority has had too many attempts. Wait as long as it says; --acme letsencrypt-staging has no such wait."
        }
        Some("caa" | "rejectedIdentifier" | "unsupportedIdentifier") => {
            "The authority does not certify that host. Choose another name, or use --lan."
        }
        Some("invalidContact" | "unsupportedContact") => "Correct --email.",
        _ => {
            "Check that this machine can reach the authority, that its clock is right, and that ca-certificates is installed."
        }
    }
}

async fn check_proxy(url: &WebUrl, nodes: &KnownNodes) -> Result<(), String> {
    let checked = tokio::time::timeout(REQUEST_TIMEOUT, ask_proxy(url, Fingerprint::of(&nodes.tls().authority))).await;
    checked.unwrap_or_else(|_| Err("it does not answer".to_owned()))
}

async fn ask_proxy(url: &WebUrl, fingerprint: Fingerprint) -> Result<(), String> {
    let tls =
        HttpsConnectorBuilder::new().with_provider_and_platform_verifier(rustls::crypto::ring::default_provider());
    let tls = tls.map_err(|error| format!("this machine trusts no certificate ({error}); install ca-certificates"))?;
    let client = Client::builder(TokioExecutor::new())
        .build(tls.https_only().enable_http1().wrap_connector(ProxyConnector(CONNECT_TIMEOUT)));
    let get = async |path: &str, headers: &[(&str, &str)]| {
        let request = Request::get(format!("{url}{path}")).header("origin", url.to_string().trim_end_matches('/'));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        client.request(request.body(String::new()).map_err(|error| error.to_string())?).await.map_err(|error| {
            std::iter::successors(Some(&error as &dyn Error), |&error| error.source())
                .last()
                .map(ToString::to_string)
                .unwrap_or_default()
        })
    };
    let (head, body) = get("cluster.json", &[]).await?.into_parts();
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await.unwrap_or_default().to_bytes();
    let body = String::from_utf8_lossy(&body);
    if !body.contains(&fingerprint.to_string()) {
        return Err(match head.status {
            StatusCode::OK => "another site answers".to_owned(),
            StatusCode::MISDIRECTED_REQUEST => "the proxy does not pass the Host header on".to_owned(),
            _ if let Some(from) = body.strip_suffix(" is not one of this node's trusted_proxies.") => {
                format!("the proxy is not trusted; add --trusted-proxies {}", from.escape_default())
            }
            status => format!("it answers {status}"),
        });
    }
    let key = ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA==");
    match get("tunnel", &[("connection", "upgrade"), ("upgrade", "websocket"), ("sec-websocket-version", "13"), key])
        .await?
        .status()
    {
        StatusCode::SWITCHING_PROTOCOLS => Ok(()),
        status => Err(format!("the proxy does not pass WebSockets on ({status})")),
    }
}

fn proxy_advice(plan: &Plan, url: &WebUrl) -> String {
    let node = match plan.listen.unwrap_or(DEFAULT_WEB_ADDRESS) {
        any if any.ip().is_unspecified() => format!("THIS_HOST:{}", any.port()),
        address => address.to_string(),
    };
    let site = url.address();
    format!(
        "\nWith Caddy, add this to the Caddyfile:\n
    {site} {{
        reverse_proxy {node}
    }}\n
With nginx, add this to the site's server block:\n
    location / {{
        proxy_pass http://{node};
        proxy_http_version 1.1;
        proxy_set_header Host $host;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $http_connection;
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        client_max_body_size 8m;
    }}\n
Then run setup again. If the proxy works from outside only, add --skip-check."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn private_host_needs_a_private_authority_which_may_be_a_saved_one() {
        let site = Some(Site { case: Case::Public, url: "https://10.0.0.1".parse().unwrap() });
        let (plan, mut current) = (Plan { site, ..Plan::default() }, NodeConfig::default());
        assert!(check_name(&plan, &current).await.is_err());
        current.released.web.acme = Some("https://10.0.0.2/directory".to_owned());
        check_name(&plan, &current).await.unwrap();
    }
}
