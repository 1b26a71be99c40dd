//! What `setup` prints at its end.

use std::time::Duration;

use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::Fingerprint;
use rockpool_cluster::listen::web::lan_authority_file;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::plan::{Plan, Site};
use super::service::Service;
use crate::cli::folder::KnownNodes;
use crate::cli::hosting;

const INVITE_TTL: Duration = Duration::from_secs(7 * 86_400);

pub(super) async fn text(
    plan: &Plan,
    service: &Service,
    nodes: &KnownNodes,
    backups: &str,
    warnings: &[String],
) -> Result<String, StartError> {
    let (overview, console) = (hosting::overview(nodes).await?, hosting::console_link(nodes).await?);
    let certificate = match (&plan.site, overview.certificate.unwrap_or_default().source.as_str()) {
        (Some(site), "lan") => format!(
            "from its own CA, which each phone must trust once. Its SHA-256 fingerprint:\n{}",
            lan_fingerprint(service, site)
        ),
        (_, "acme") => "from the ACME authority; it is renewed automatically".to_owned(),
        (_, "files") => "from your files".to_owned(),
        (_, "proxy") => "the proxy's".to_owned(),
        _ => "none, so browsers use the other nodes".to_owned(),
    };
    let port_of = |address: &str| address.rsplit(':').next().unwrap_or_default().to_owned();
    let mut ports =
        Vec::from_iter(plan.site.iter().map(|site| match plan.listen.filter(|it| it.port() != site.url.port) {
            Some(listen) => format!("TCP {}, leading to {},", site.url.port, listen.port()),
            None => format!("TCP {}", site.url.port),
        }));
    ports.extend(
        overview.ice_servers.first().filter(|url| url.starts_with("stun:")).map(|url| format!("UDP {}", port_of(url))),
    );
    if plan.advertise.is_some() || nodes.members().len() > 1 {
        ports.push(format!("(between the nodes) TCP {}", port_of(&nodes.own_addresses().grpc)));
    }
    let rows = [
        ("address", if plan.site.is_some() { &overview.web_url } else { &overview.device_address }.as_str()),
        ("certificate", &certificate),
        ("relay", if overview.relays { "on" } else { "off at this node: some of its devices won't reach each other" }),
        ("sign-ups", &overview.sign_ups),
        ("backups", backups),
        ("ports", &format!("{} must be open", ports.join(" and "))),
        ("console", &format!("{console}\n{}", hosting::console_advice(&console))),
    ];
    let mut text = String::from("\nRockpool is running.\n\n");
    text.extend(rows.map(|(name, value)| format!("  {name:13}{}\n", value.replace('\n', &format!("\n{:15}", "")))));
    text.extend(warnings.iter().map(|warning| format!("\nNote: {warning}\n")));
    let native = overview.device_address.split('/').nth(2).unwrap_or_default();
    if plan.site.as_ref().is_some_and(|site| site.url.address() != native) {
        text += &format!(
            "\nNote: Native devices use {native}, so open that port to them too. With `one_address = \"yes\"` in the settings they use \
             the web address, but those of earlier releases can't pass a proxy.\n"
        );
    }
    if overview.sign_ups == "open" {
        text += &format!(
            "\nNote: {} To change that: {}\n",
            hosting::OPEN_WARNING,
            service.command_line("policy sign_ups=invited")
        );
    }
    if nodes.members().len() == 2 {
        text += "\nNote: Of two nodes both must be up. Add a third.\n";
    }
    if plan.site.is_some() && overview.sign_ups != "closed" {
        let (link, more) = (hosting::create_invite(nodes, 1, INVITE_TTL).await?, service.command_line("invite"));
        text += &format!(
            "\n{}\nScan this with a phone, or open the link. It creates one account, within seven days:\n{link}\n\
             That person can make a pool and invite others. For another link: {more}\n",
            hosting::qr_text(&link)
        );
    }
    Ok(text)
}

fn lan_fingerprint(service: &Service, site: &Site) -> String {
    let certificate = CertificateDer::from_pem_file(lan_authority_file(service.data(), &site.url.host));
    certificate.map_or_else(|error| error.to_string(), |certificate| Fingerprint::of(&certificate).to_string())
}
