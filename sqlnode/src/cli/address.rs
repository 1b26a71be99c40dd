//! `rockpool-node address`: prints how to connect to a node, for when its startup banner went to a log.

use clap::{Arg, ArgAction, ArgMatches, Command};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::Authority;
use rockpool_database::address::{is_loopback, split_port};

use super::folder::KnownNodes;
use super::start::conninfo_quote;
use super::{block_on, data_folder, print_stdout};

pub(super) fn command(data: Arg) -> Command {
    let sql = Arg::new("sql").long("sql").action(ArgAction::SetTrue);
    Command::new("address")
        .about("Print the rockpool:// address that devices connect to")
        .arg(data)
        .arg(sql.help("Print a connection string for psql on this machine instead; it holds no password"))
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let folder = data_folder(matches);
    let nodes = KnownNodes::read(&folder)?;
    if !matches.get_flag("sql") {
        let address = match block_on(super::hosting::overview(&nodes)) {
            Ok(overview) => overview.device_address,
            Err(_) => format!("rockpool://{}/#{}", nodes.own_addresses().grpc, Authority::read(&folder)?.fingerprint()),
        };
        return print_stdout(&format!("{address}\n"));
    }
    let folder = std::path::absolute(&folder).map_err(StartError::io("look at", &folder))?;
    let file = |name: &str| conninfo_quote(&folder.join(name).display().to_string());
    let (files, server) =
        (format!("sslrootcert={} passfile={}", file("ca.crt"), file("pgpass")), &nodes.own_addresses().pg);
    print_stdout(&format!("{} user=root dbname=rockpool sslmode=verify-full {files}\n", hosts_and_port(server)))
}

/// The SQL port may be bound to loopback or to the advertised address; libpq tries the hosts in order.
fn hosts_and_port(advertised: &str) -> String {
    let (host, port) = split_port(advertised).unwrap_or((advertised, None));
    let loopback = if is_loopback(host) { "" } else { "127.0.0.1," };
    format!("host={loopback}{host} port={}", port.unwrap_or(7432))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn psql_tries_loopback_before_an_advertised_host() {
        assert_eq!(hosts_and_port("127.0.0.2:7433"), "host=127.0.0.2 port=7433");
        assert_eq!(hosts_and_port("node1.example.org:7432"), "host=127.0.0.1,node1.example.org port=7432");
        assert_eq!(hosts_and_port("[2001:db8::1]:7432"), "host=127.0.0.1,2001:db8::1 port=7432");
    }
}
