//! Docker's firewall rules stay until the host restarts, and drop forwarded packets, including those to Skep's containers. This
//! module adds exceptions to the chain that Docker provides for other programs. The exceptions disappear together with Docker's
//! rules.

use std::process::Command;

use serde_json::Value;
use skep_cli::client::Client;
use skep_cli::output::human::short_id;
use skep_cli::output::warn;

use super::inventory::text;

/// Option with the name of a network's bridge.
const BRIDGE: &str = "com.docker.network.bridge.name";

/// Returns the bridges of Skep's networks.
fn bridges(networks: &Value) -> Vec<String> {
    let networks = networks.as_array().into_iter().flatten().filter(|network| network["Driver"] == "bridge");
    let name = |network: &Value| match network["Options"][BRIDGE].as_str() {
        Some(name) => name.to_owned(),
        None => format!("br-{}", short_id(text(&network["Id"]))),
    };
    networks.map(name).collect()
}

/// Returns the rules that accept packets from the containers of a bridge, and to their published ports.
fn rules(bridge: &str) -> [String; 2] {
    [format!("-i {bridge} -j ACCEPT"), format!("-o {bridge} -m conntrack --ctstate DNAT,RELATED,ESTABLISHED -j ACCEPT")]
}

/// Accepts forwarded packets from and to Skep's networks.
pub(super) async fn admit(skep: &Client) {
    let networks = match skep.call("GET", "/networks", None).await {
        Ok(networks) => networks,
        Err(e) => return warn(&format!("accept packets to Skep's containers in Docker's firewall rules: {e}")),
    };
    for bridge in bridges(&networks) {
        for rule in rules(&bridge) {
            for program in ["iptables", "ip6tables"] {
                let run = |verb| {
                    let output = Command::new(program).args([verb, "DOCKER-USER"]).args(rule.split(' ')).output();
                    output.is_ok_and(|output| output.status.success())
                };
                // Without this chain, Docker drops nothing. `skep network doctor` finds other causes.
                let _ = run("-C") || run("-I");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bridges_have_the_name_of_the_option_or_of_the_network() {
        let networks = json!([
            {"Driver": "bridge", "Id": "0123456789abcdef", "Options": {BRIDGE: "skep0"}},
            {"Driver": "bridge", "Id": "0123456789abcdef", "Options": {}},
            {"Driver": "overlay", "Id": "1", "Options": null},
        ]);
        assert_eq!(bridges(&networks), ["skep0", "br-0123456789ab"]);
    }
}
