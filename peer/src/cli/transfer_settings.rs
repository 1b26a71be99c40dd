//! The `limit` and `accept` commands.

use std::path::PathBuf;

use clap::Args;

use super::daemon_commands::{absolute_path, unexpected_reply_error};
use super::local_client::LocalClient;
use super::{Context, paths, print};
use crate::api::{ApiError, ErrorCode, Reply, Request, TransferSettingsView};

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool limit --up 2MB --down 50Mbit\n  rockpool limit --up off\n  rockpool limit --relay off"
)]
pub(super) struct LimitArgs {
    /// The most to send per second, such as 500kB, 2MiB or 20Mbit; or "off"
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    up: Option<u64>,
    /// The most to fetch per second; or "off"
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    down: Option<u64>,
    /// Whether to relay files for members who cannot reach a device that has them. Turn it off on a metered link
    #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    relay: Option<bool>,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool accept ann/phone --to ~/Inbox\n  rockpool accept ann/phone --undo")]
pub(super) struct AcceptArgs {
    /// LOGIN/DEVICE, or LOGIN for all the devices that this member has now
    from: Option<String>,
    /// The folder to download into; it is created now. While it is missing, downloads wait
    #[arg(long, value_name = "DIR", requires = "from", value_parser = paths::value_parser())]
    to: Option<PathBuf>,
    /// Leave larger offers for you to get
    #[arg(long, value_name = "SIZE", default_value = "10GiB", value_parser = parse_size)]
    max_size: u64,
    /// Stop accepting them
    #[arg(long, requires = "from", conflicts_with = "to")]
    undo: bool,
}

pub(super) async fn limit(context: &Context, args: LimitArgs) -> Result<(), ApiError> {
    let request = match (args.up, args.down) {
        (None, None) => Request::TransferSettings,
        (upload, download) => Request::LimitRates { upload, download },
    };
    let settings = match (LocalClient::try_connect(&context.home).await?, args.relay) {
        (None, relays) => context.home.change_limits(args.up, args.down, relays)?,
        (_, None) => ask(context, request).await?,
        (_, Some(enabled)) => {
            ask(context, request).await?;
            ask(context, Request::RelayFiles { enabled }).await?
        }
    };
    context.print(&settings, |settings| {
        let shown = |rate: Option<u64>| rate.map_or("no limit".into(), |it| format!("{}/s", print::format_bytes(it)));
        say!("up    {}\ndown  {}", shown(settings.upload_bytes_per_second), shown(settings.download_bytes_per_second));
        say!("relay {}", if settings.relays_files { "on" } else { "off" });
    });
    Ok(())
}

pub(super) async fn accept(context: &Context, args: AcceptArgs) -> Result<(), ApiError> {
    let request = match (args.from, args.to) {
        (None, _) => Request::TransferSettings,
        (Some(from), _) if args.undo => Request::StopAccepting { from },
        (Some(_), None) => return Err(ApiError::new(ErrorCode::Invalid, "name the folder to download into: --to DIR")),
        (Some(from), Some(to)) => Request::AcceptOffers { from, to: absolute_path(&to)?, max_bytes: args.max_size },
    };
    context.print(&ask(context, request).await?, |settings| {
        if settings.accepted.is_empty() {
            say!("No offers are accepted automatically in this pool");
        }
        for it in &settings.accepted {
            let (device, to) = (print::format_device(&it.device), print::format_path(&it.to));
            say!("{device}: offers of up to {} go into {to}", print::format_bytes(it.max_bytes));
        }
    });
    Ok(())
}

async fn ask(context: &Context, request: Request) -> Result<TransferSettingsView, ApiError> {
    match LocalClient::connect(&context.home).await?.request_and_wait(request, drop).await? {
        Reply::TransferSettings(settings) => Ok(settings),
        other => Err(unexpected_reply_error(&other)),
    }
}

/// Parses a rate in bytes per second; 0 means no limit.
fn parse_rate(text: &str) -> Result<u64, String> {
    match text.trim() {
        off if ["off", "none", "0"].contains(&off.to_lowercase().as_str()) => Ok(0),
        rate => parse_size(rate.trim_end_matches("/s")),
    }
}

pub(super) fn parse_size(text: &str) -> Result<u64, String> {
    let advice = || "write a number and a unit, such as 500kB, 2MiB or 20Mbit".to_owned();
    let (number, typed_unit) = text.trim().split_at(text.trim().find(char::is_alphabetic).unwrap_or(text.trim().len()));
    if ["Kb", "Mb", "Gb", "MBps", "KBps", "kBps"].contains(&typed_unit) {
        return Err(format!("{typed_unit} could mean bits or bytes: {}", advice()));
    }
    let unit = typed_unit.to_lowercase();
    let (prefix, bits) = match unit.strip_suffix("bit").or(unit.strip_suffix("bps")) {
        Some(prefix) => (prefix, 1.0),
        None => (unit.strip_suffix('b').unwrap_or(&unit), 8.0),
    };
    let (letter, base) = prefix.strip_suffix('i').map_or((prefix, 1_000f64), |letter| (letter, 1_024.0));
    let power = (0..).zip(["", "k", "m", "g", "t"]).find(|(_, known)| *known == letter).ok_or_else(advice)?.0;
    let bytes = number.trim().parse::<f64>().map_err(|_| advice())? * base.powi(power) * bits / 8.0;
    if (1.0..1e18).contains(&bytes) { Ok(bytes.round() as u64) } else { Err(advice()) }
}

#[cfg(test)]
mod tests {
    use super::parse_rate;

    #[test]
    fn rates_have_decimal_binary_or_bit_units() {
        let rates =
            ["500kB", " 2 MiB/s ", "1.5m", "20Mbit", "8Mbps", "40000", "OFF"].map(|text| parse_rate(text).unwrap());
        assert_eq!(rates, [500_000, 2 << 20, 1_500_000, 2_500_000, 1_000_000, 40_000, 0]);
        assert!(
            ["", "fast", "-1M", "1,5M", "2Mb", "1e99", "0.1", "2 MX", "é"].iter().all(|it| parse_rate(it).is_err())
        );
    }
}
