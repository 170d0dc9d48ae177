//! The `network` commands.

use serde_json::{Map, Value, json};

use super::container::FILTER_LONG;
use super::prune::PruneKind;
use super::{FILTER, FORMAT, INSPECT_FORMAT, doctor, inspect};
use crate::app::{App, Failure};
use crate::client::{escape, query};
use crate::grammar::{Arity, Command, Matches};
use crate::options::{filters, map};
use crate::output::human::short_id;
use crate::output::list::{self, List};
use crate::output::{natural, print, warn};
use crate::terminal::confirm;

const CREATE: &str = "
    --attachable bool Enable manual container attachment
    --aux-address map* Auxiliary IPv4 or IPv6 addresses used by Network driver
    --config-from string The network from which to copy the configuration
    --config-only bool Create a configuration only network
    -d --driver string Driver to manage the Network (default bridge)
    --gateway strings* IPv4 or IPv6 Gateway for the master subnet
    --ingress bool Create swarm routing-mesh network
    --internal bool Restrict external access to the network
    --ip-range strings* Allocate container ip from a sub-range
    --ipam-driver string IP Address Management Driver (default default)
    --ipam-opt map* Set IPAM driver specific options
    --ipv4 bool Enable or disable IPv4 address assignment (default true)
    --ipv6 bool Enable or disable IPv6 address assignment
    --label list* Set metadata on a network
    -o --opt map* Set driver specific options
    --scope string Control the network's scope (local or swarm)
    --subnet strings* Subnet in CIDR format that represents a network segment";
const LS: &str = "
    --no-trunc bool Do not truncate the output
    -q --quiet bool Only display network IDs";
const INSPECT: &str = "-v --verbose bool Verbose output for diagnostics";
const RM: &str = "-f --force bool Do not error if the network does not exist";
const CONNECT: &str = "
    --alias strings* Add network-scoped alias for the container
    --driver-opt strings* driver options for the network
    --gw-priority int Highest gw-priority provides the default gateway. Accepts positive and negative values.
    --ip string IPv4 address (e.g., 172.30.100.104)
    --ip6 string IPv6 address (e.g., 2001:db8::33)
    --link list* Add link to another container
    --link-local-ip strings* Add a link-local address for the container";
const DISCONNECT: &str = "-f --force bool Force the container to disconnect from a network";
const PRUNE: &str = "-f --force bool Do not prompt for confirmation";

/// The command group.
pub const GROUP: Command = Command::group(
    "network",
    "Manage networks",
    &[
        Command::new("create", "[OPTIONS] NETWORK", "Create a network", Arity::Exactly(1), &[CREATE], |a, m| {
            Box::pin(create(a, m))
        })
        .with_examples(&["network create demo", "network create -d overlay --subnet 10.9.0.0/24 demo"]),
        Command::new("ls", "[OPTIONS]", "List networks", Arity::None, &[FILTER, FORMAT, LS], |a, m| Box::pin(ls(a, m)))
            .alias(&["list"]),
        Command::new(
            "inspect",
            "[OPTIONS] NETWORK [NETWORK...]",
            "Display detailed information on one or more networks",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, INSPECT],
            |a, m| Box::pin(inspect_networks(a, m)),
        ),
        Command::new("rm", "NETWORK [NETWORK...]", "Remove one or more networks", Arity::AtLeast(1), &[RM], |a, m| {
            Box::pin(rm(a, m))
        })
        .alias(&["remove"]),
        Command::new(
            "connect",
            "[OPTIONS] NETWORK CONTAINER",
            "Connect a container to a network",
            Arity::Exactly(2),
            &[CONNECT],
            |a, m| Box::pin(connect(a, m)),
        ),
        Command::new(
            "disconnect",
            "[OPTIONS] NETWORK CONTAINER",
            "Disconnect a container from a network",
            Arity::Exactly(2),
            &[DISCONNECT],
            |a, m| Box::pin(disconnect(a, m)),
        ),
        Command::new("prune", "[OPTIONS]", "Remove all unused networks", Arity::None, &[FILTER_LONG, PRUNE], |a, m| {
            Box::pin(prune(a, m))
        }),
        doctor::COMMAND,
    ],
);

/// True if an address belongs to a subnet.
fn within(subnet: &str, address: &str) -> bool {
    let Some((net, bits)) = subnet.split_once('/') else { return false };
    let (Ok(net), Ok(bits)) = (net.parse::<std::net::IpAddr>(), bits.parse::<u32>()) else { return false };
    let Ok(address) = address.split('/').next().unwrap_or_default().parse::<std::net::IpAddr>() else { return false };
    match (net, address) {
        (std::net::IpAddr::V4(n), std::net::IpAddr::V4(a)) if bits <= 32 => {
            let mask = u32::MAX.checked_shl(32 - bits).unwrap_or(0);
            u32::from(n) & mask == u32::from(a) & mask
        }
        (std::net::IpAddr::V6(n), std::net::IpAddr::V6(a)) if bits <= 128 => {
            let mask = u128::MAX.checked_shl(128 - bits).unwrap_or(0);
            u128::from(n) & mask == u128::from(a) & mask
        }
        _ => false,
    }
}

/// Builds the request body for creating a network.
fn body(matches: &Matches) -> Result<Value, Failure> {
    let split = |flag: &str| -> Vec<String> {
        matches.list(flag).iter().flat_map(|v| v.split(',')).filter(|v| !v.is_empty()).map(str::to_owned).collect()
    };
    let subnets = split("subnet");
    let mut configs: Vec<Map<String, Value>> =
        subnets.iter().map(|s| [("Subnet".to_owned(), Value::from(s.as_str()))].into_iter().collect()).collect();
    let mut place = |key: &str, address: &str, what: &str| -> Result<(), Failure> {
        let at = subnets.iter().position(|s| within(s, address));
        let at = at.ok_or_else(|| Failure::new(format!("no matching subnet for {what} {address}")))?;
        configs[at].insert(key.to_owned(), address.into());
        Ok(())
    };
    for gateway in split("gateway") {
        place("Gateway", &gateway, "gateway")?;
    }
    for range in split("ip-range") {
        place("IPRange", &range, "range")?;
    }
    if let Value::Object(auxiliary) = map(matches.list("aux-address")) {
        for (name, address) in auxiliary {
            let text = address.as_str().unwrap_or_default().to_owned();
            let at = subnets.iter().position(|s| within(s, &text));
            let at = at.ok_or_else(|| Failure::new(format!("no matching subnet for aux-address {text}")))?;
            let list = configs[at].entry("AuxiliaryAddresses").or_insert_with(|| json!({}));
            list[name] = address;
        }
    }
    let mut out = json!({
        "Name": matches.arg(0), "Driver": matches.text("driver").unwrap_or("bridge"), "Scope": matches.text_or_empty("scope"),
        "Internal": matches.on("internal"), "Attachable": matches.on("attachable"), "Ingress": matches.on("ingress"), "ConfigOnly": matches.on("config-only"),
        "Options": map(matches.list("opt")), "Labels": map(matches.list("label")),
        "IPAM": {"Driver": matches.text("ipam-driver").unwrap_or("default"), "Options": map(matches.list("ipam-opt")), "Config": configs},
    });
    for (flag, key) in [("ipv4", "EnableIPv4"), ("ipv6", "EnableIPv6")] {
        if let Some(on) = matches.switch(flag) {
            out[key] = on.into();
        }
    }
    if let Some(from) = matches.text("config-from") {
        out["ConfigFrom"] = json!({"Network": from});
    }
    Ok(out)
}

async fn create(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let made = app.client().await?.call("POST", "/networks/create", Some(&body(matches)?)).await?;
    if let Some(warning) = made["Warning"].as_str().filter(|w| !w.is_empty()) {
        warn(&format!("WARNING: {warning}"));
    }
    print(&format!("{}\n", made["Id"].as_str().unwrap_or_default()))?;
    Ok(0)
}

fn rows(found: &[Value], no_trunc: bool) -> Vec<Value> {
    let text = |n: &Value, k: &str| n[k].as_str().unwrap_or_default().to_owned();
    let mut sorted: Vec<&Value> = found.iter().collect();
    sorted.sort_by(|a, b| natural::compare(&text(a, "Name"), &text(b, "Name")));
    let row = |n: &&Value| {
        let id = text(n, "Id");
        let created = text(n, "Created");
        json!({
            "ID": if no_trunc { id } else { short_id(&id).to_owned() }, "Name": text(n, "Name"), "Driver": text(n, "Driver"),
            "Scope": text(n, "Scope"), "IPv4": (n["EnableIPv4"] != false).to_string(), "IPv6": (n["EnableIPv6"] == true).to_string(),
            "Internal": (n["Internal"] == true).to_string(), "Labels": list::labels(&n["Labels"]),
            "CreatedAt": crate::output::time::parse(&created).map(crate::output::time::go).unwrap_or_default(),
        })
    };
    sorted.iter().map(row).collect()
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    const RAW: &str = "network_id: {{.ID}}\nname: {{.Name}}\ndriver: {{.Driver}}\nscope: {{.Scope}}\n";
    const COLUMNS: &[list::Column] = &[
        ("ID", "NETWORK ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("Scope", "SCOPE"),
        ("IPv4", "IPV4"),
        ("IPv6", "IPV6"),
        ("Internal", "INTERNAL"),
        ("Labels", "LABELS"),
        ("CreatedAt", "CREATED AT"),
    ];
    let quiet = matches.on("quiet");
    let found =
        app.client().await?.call("GET", &query("/networks", &[("filters", &filters(matches.list("filter"))?)]), None).await?;
    let rows = rows(found.as_array().map(Vec::as_slice).unwrap_or_default(), matches.on("no-trunc"));
    let table = "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}";
    let format = list::raw(app.format(matches.text("format"), "networksFormat", quiet), quiet, "network_id: {{.ID}}", RAW);
    List { table, quiet: "{{.ID}}", columns: COLUMNS, rows }.show(format, quiet)?;
    Ok(0)
}

async fn inspect_networks(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let verbose = if matches.on("verbose") { "true" } else { "" };
    let fetch =
        async |name: &str| Ok(client.text(&query(&format!("/networks/{}", escape(name)), &[("verbose", verbose)])).await?);
    inspect::show(matches.args(), matches.text("format"), fetch).await
}

/// Warning of Docker's client before it removes the ingress network, on which all published ports of services depend.
const INGRESS_WARNING: &str = "WARNING! Before removing the routing-mesh network, make sure all the nodes in your swarm run the \
                               same docker engine version. Otherwise, removal may not be effective and functionality of newly \
                               create ingress networks will be impaired. Until you create a new one, overlay networks do not \
                               reach other nodes.";

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    remove(app, matches, |warning| confirm(false, warning)).await
}

/// Removes networks. `confirm` asks the user a question and returns true if the answer is yes.
async fn remove(app: &App, matches: &Matches, confirm: impl Fn(&str) -> Result<bool, Failure>) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut failed = Vec::new();
    for name in matches.args() {
        let found = client.call("GET", &format!("/networks/{}", escape(name)), None).await;
        if found.is_ok_and(|network| network["Ingress"] == true) && !confirm(INGRESS_WARNING)? {
            continue;
        }
        match client.call("DELETE", &format!("/networks/{}", escape(name)), None).await {
            Ok(_) => print(&format!("{name}\n"))?,
            Err(crate::client::ClientError::Refused { status: 404, .. }) if matches.on("force") => {}
            Err(e) => failed.push(e.into()),
        }
    }
    Failure::all(failed)
}

async fn connect(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let mut endpoint = json!({});
    for (flag, key) in [("ip", "IPv4Address"), ("ip6", "IPv6Address")] {
        if let Some(ip) = matches.text(flag) {
            crate::options::put(&mut endpoint, &["IPAMConfig", key], ip);
        }
    }
    for (flag, key) in [("alias", "Aliases"), ("link", "Links")] {
        if matches.given(flag) {
            endpoint[key] = matches.list(flag).into();
        }
    }
    if matches.given("link-local-ip") {
        crate::options::put(&mut endpoint, &["IPAMConfig", "LinkLocalIPs"], matches.list("link-local-ip"));
    }
    if matches.given("driver-opt") {
        endpoint["DriverOpts"] = map(matches.list("driver-opt"));
    }
    if let Some(priority) = matches.int("gw-priority") {
        endpoint["GwPriority"] = priority.into();
    }
    let body = json!({"Container": matches.arg(1), "EndpointConfig": endpoint});
    app.client().await?.call("POST", &format!("/networks/{}/connect", escape(matches.arg(0))), Some(&body)).await?;
    Ok(0)
}

async fn disconnect(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let body = json!({"Container": matches.arg(1), "Force": matches.on("force")});
    app.client().await?.call("POST", &format!("/networks/{}/disconnect", escape(matches.arg(0))), Some(&body)).await?;
    Ok(0)
}

async fn prune(app: &App, matches: &Matches) -> Result<u8, Failure> {
    PruneKind::Networks.command(app, matches, "all custom networks not used by at least one container", &[]).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;
    use crate::config::ClientConfig;
    use crate::testing::Daemon;

    #[test]
    fn network_create_flags_become_request_body() {
        let plain = body(&read("network create demo")).unwrap();
        assert_eq!((&plain["Name"], &plain["Driver"]), (&json!("demo"), &json!("bridge")));
        assert_eq!(plain["IPAM"], json!({"Driver": "default", "Options": {}, "Config": []}));
        let overlay = body(&read(
            "network create -d overlay --subnet 192.168.22.0/24 --gateway 192.168.22.1 --attachable -o encrypted --label a=b my_net1",
        ))
        .unwrap();
        assert_eq!(overlay["IPAM"]["Config"], json!([{"Subnet": "192.168.22.0/24", "Gateway": "192.168.22.1"}]));
        assert_eq!((&overlay["Attachable"], &overlay["Options"]), (&json!(true), &json!({"encrypted": ""})));
        let wrong = body(&read("network create --subnet 10.0.0.0/24 --gateway 10.1.0.1 x")).unwrap_err();
        assert_eq!(wrong.message, "no matching subnet for gateway 10.1.0.1");
    }

    #[tokio::test]
    async fn removing_the_ingress_network_requires_confirmation() {
        let daemon = Daemon::start(&[
            ("GET /networks/ingress", 200, r#"{"Name": "ingress", "Ingress": true}"#),
            ("GET /networks/net", 200, r#"{"Name": "net", "Ingress": false}"#),
            ("DELETE /networks/ingress", 204, ""),
            ("DELETE /networks/net", 204, ""),
        ]);
        let app = daemon.app("skep", ClientConfig::default());
        let refuse = |warning: &str| {
            assert!(warning.starts_with("WARNING! Before removing the routing-mesh network, make sure"), "{warning}");
            Ok(false)
        };
        assert_eq!(remove(&app, &read("network rm -f ingress net"), refuse).await, Ok(0));
        assert_eq!(daemon.requests(), ["GET /networks/ingress", "GET /networks/net", "DELETE /networks/net"]);
        assert_eq!(remove(&app, &read("network rm ingress"), |_| Ok(true)).await, Ok(0));
        assert_eq!(daemon.requests().last().unwrap(), "DELETE /networks/ingress");
    }

    #[test]
    fn network_ls_rows_match_docker() {
        let found = [json!({"Id": "0123456789abcdef", "Name": "ingress", "Driver": "overlay", "Scope": "swarm"})];
        let rows = rows(&found, false);
        assert_eq!(
            (&rows[0]["ID"], &rows[0]["Scope"], &rows[0]["IPv4"]),
            (&json!("0123456789ab"), &json!("swarm"), &json!("true"))
        );
    }
}
