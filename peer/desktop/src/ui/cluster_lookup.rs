//! Finds the cluster behind a web invite, which names only a node's site. As in a browser, the site's TLS certificate
//! vouches for the answer. The invite's code is not sent.

use gtk::{gio, glib};
use soup::prelude::*;

use crate::error::{Error, Result};
use crate::link::{Link, parse_cluster_json};

const TIMEOUT_SECONDS: u32 = 20;
const BODY_BYTES_MAX: usize = 4096;

/// Returns the cluster's `rockpool://` address.
pub(super) async fn find_cluster(invite: &str) -> Result<String> {
    let link = Link::parse(invite)?;
    let Some(site) = link.site else { return Ok(link.cluster.unwrap_or_default()) };
    let failed = |cause: &str| {
        Error::unavailable(format!("{site} {cause}. Try again, or ask for the invite that begins with rockpool://"))
    };
    let body = fetch(&format!("{site}/cluster.json")).await;
    let body = body.map_err(|error| failed(&format!("cannot be reached ({})", error.message())))?;
    parse_cluster_json(&body).ok_or_else(|| failed("does not name a Rockpool cluster"))
}

async fn fetch(url: &str) -> std::result::Result<Vec<u8>, glib::Error> {
    let message = soup::Message::new("GET", url)
        .map_err(|error| glib::Error::new(gio::IOErrorEnum::InvalidArgument, &error.to_string()))?;
    // A redirect could lead to plain HTTP, or to a host that the user was not asked about.
    message.add_flags(soup::MessageFlags::NO_REDIRECT);
    let session = soup::Session::builder().timeout(TIMEOUT_SECONDS).build();
    let stream = session.send_future(&message, glib::Priority::DEFAULT).await?;
    let read = stream.read_all_future(vec![0; BODY_BYTES_MAX], glib::Priority::DEFAULT).await;
    let (mut body, length, _) = read.map_err(|(_, error)| error)?;
    body.truncate(length);
    Ok(body)
}
