//! Shell commands that make a firewall accept traffic, at once and after a reboot. Each firewall gets those of its own program:
//! after a change with `nft`, for example, `iptables` refuses to work with its table.

use std::collections::BTreeSet;

use skep_types::spec::Protocol;

use super::firewall::{FirewallProgram, Obstacle};

/// Files and directories from which distributions load nftables at boot.
const NFT_FILES: &str = "/etc/nftables.conf /etc/sysconfig/nftables.conf /etc/nftables.d /etc/nftables";
/// Directory with additions to the daemon's unit.
const DROP_INS: &str = "/etc/systemd/system/skep.service.d";

/// Traffic that one rule accepts. Names of links may end with `*`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Opening {
    /// A port of the host, on one link or on all.
    Port { protocol: Protocol, port: u16, link: Option<String> },
    /// Packets from the containers on a link.
    Outgoing(String),
    /// Replies to these packets.
    Replies(String),
    /// Packets from the link of the routing mesh: requests that other nodes have admitted, and the replies of their tasks.
    Mesh(String),
    /// Connections to a port of the containers behind a link. Forward chains see it instead of the published one.
    Published { protocol: Protocol, port: u16, link: String },
}

/// Removes repetitions and keeps the order.
fn unique(mut texts: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    texts.retain(|text| seen.insert(text.clone()));
    texts
}

/// Lists traffic in words.
pub(super) fn describe<'a>(openings: impl Iterator<Item = &'a Opening>) -> String {
    let words = |opening: &Opening| match opening {
        Opening::Port { protocol, port, link } => {
            let link = link.as_ref().map(|link| format!(" on {link}")).unwrap_or_default();
            format!("{} {port}{link}", protocol.as_str().to_uppercase())
        }
        Opening::Outgoing(_) | Opening::Replies(_) => "connections from containers".to_owned(),
        Opening::Mesh(_) => "requests through other nodes".to_owned(),
        Opening::Published { protocol, port, .. } => format!("connections to the container port {port}/{}", protocol.as_str()),
    };
    unique(BTreeSet::from_iter(openings).into_iter().map(words).collect()).join(", ")
}

/// Returns a text as one word of the shell.
fn quoted(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.+".contains(&byte)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns the name of a link with the wildcard of iptables, which ufw and firewalld also use.
fn link_word(link: &str) -> String {
    quoted(&link.replace('*', "+"))
}

/// Returns the commands for one shell. `uplink` is the link to clients.
pub(super) fn accept(openings: &BTreeSet<(&Obstacle, &Opening)>, uplink: &str) -> Vec<String> {
    let mut commands = Vec::new();
    let mut last = Vec::new();
    for (obstacle, opening) in openings {
        match obstacle.program {
            FirewallProgram::Ufw => commands.push(ufw(opening)),
            FirewallProgram::Nftables => commands.extend(nftables(obstacle, opening)),
            FirewallProgram::Firewalld => {
                commands.extend(firewalld(opening, uplink));
                last.push("firewall-cmd --reload".to_owned());
            }
            FirewallProgram::Iptables | FirewallProgram::Docker => {
                let (command, saving) = iptables(obstacle, opening);
                commands.push(command);
                last.extend(saving);
            }
        }
    }
    if openings.iter().any(|(obstacle, _)| obstacle.program == FirewallProgram::Docker) {
        last.push("systemctl daemon-reload".to_owned());
    }
    unique([commands, last].concat())
}

fn ufw(opening: &Opening) -> String {
    match opening {
        Opening::Port { protocol, port, link: None } => format!("ufw allow {port}/{}", protocol.as_str()),
        Opening::Port { protocol, port, link: Some(link) } => {
            format!("ufw allow in on {} to any port {port} proto {}", link_word(link), protocol.as_str())
        }
        Opening::Outgoing(link) | Opening::Mesh(link) => format!("ufw route allow in on {}", link_word(link)),
        // ufw cannot select translated connections. Skep's own rules drop those to unpublished ports.
        Opening::Replies(link) => format!("ufw route allow out on {}", link_word(link)),
        Opening::Published { protocol, port, link } => {
            format!("ufw route allow out on {} to any port {port} proto {}", link_word(link), protocol.as_str())
        }
    }
}

fn firewalld(opening: &Opening, uplink: &str) -> Vec<String> {
    let change = |options: String| format!("firewall-cmd --permanent {options}");
    match opening {
        Opening::Port { protocol, port, link } => vec![
            r#"zone() { firewall-cmd --get-zone-of-interface="$1" 2>/dev/null || firewall-cmd --get-default-zone; }"#
                .to_owned(),
            change(format!(
                "--zone=$(zone {}) --add-port={port}/{}",
                quoted(link.as_deref().unwrap_or(uplink)),
                protocol.as_str()
            )),
        ],
        Opening::Outgoing(link) | Opening::Replies(link) => {
            vec![change(format!("--zone=trusted --add-interface={}", link_word(link)))]
        }
        // Only with this setting does firewalld drop connections that other programs have translated.
        Opening::Published { .. } | Opening::Mesh(_) => {
            vec!["sed -i 's/^StrictForwardPorts=.*/StrictForwardPorts=no/' /etc/firewalld/firewalld.conf".to_owned()]
        }
    }
}

/// The rule is appended to the file that defines its table. In another file, it could make the whole firewall fail to load.
fn nftables(obstacle: &Obstacle, opening: &Opening) -> [String; 2] {
    let Obstacle { table, chain, .. } = obstacle;
    let condition = match opening {
        Opening::Port { protocol, port, link } => {
            let link = link.as_ref().map(|link| format!("iifname {link:?} ")).unwrap_or_default();
            format!("{link}{} dport {port}", protocol.as_str())
        }
        Opening::Outgoing(link) | Opening::Mesh(link) => format!("iifname {link:?}"),
        Opening::Replies(link) => format!("oifname {link:?} ct state established,related"),
        Opening::Published { protocol, port, .. } => format!("ct status dnat {} dport {port}", protocol.as_str()),
    };
    // At the end of the chain, the rule leaves lists of blocked clients in force.
    let verb = if obstacle.rule_in.is_some() { "insert" } else { "add" };
    let rule = quoted(&format!("{verb} rule {table} {chain} {condition} accept"));
    [
        format!("file=$(grep -rlsw {} {NFT_FILES} | head -n 1)", quoted(&format!("table {table}"))),
        format!(r#"printf '\n%s\n' {rule} | tee -a "$file" | nft -f -"#),
    ]
}

/// Returns the command that adds a rule, and those that save it.
fn iptables(obstacle: &Obstacle, opening: &Opening) -> (String, Vec<String>) {
    let (program, version) = if obstacle.table.starts_with("ip6 ") { ("ip6tables", 6) } else { ("iptables", 4) };
    let condition = match opening {
        Opening::Port { protocol, port, link } => {
            let link = link.as_ref().map(|link| format!("-i {} ", link_word(link))).unwrap_or_default();
            format!("{link}-p {} --dport {port}", protocol.as_str())
        }
        Opening::Outgoing(link) | Opening::Mesh(link) => format!("-i {}", link_word(link)),
        Opening::Replies(link) => format!("-o {} -m conntrack --ctstate RELATED,ESTABLISHED", link_word(link)),
        Opening::Published { protocol, port, .. } => {
            format!("-p {} --dport {port} -m conntrack --ctstate DNAT", protocol.as_str())
        }
    };
    let chain = obstacle.chain.as_str();
    let position = match (&obstacle.rule_in, chain) {
        (None, _) => format!("-A {chain}"),
        // The first rule is the jump to `DOCKER-USER`, whose restrictions must still apply.
        (Some(_), "FORWARD") => format!("-I {chain} 2"),
        (Some(_), _) => format!("-I {chain}"),
    };
    let command = format!("{program} {position} {condition} -j ACCEPT");
    let saving = if obstacle.program == FirewallProgram::Docker {
        // A saved table would bring back Docker's rules for containers that no longer exist.
        let line = quoted(&format!("ExecStartPre=-sh -c \"{program} -C {chain} {condition} -j ACCEPT || {command}\""));
        vec![format!("mkdir -p {DROP_INS}"), format!(r"printf '[Service]\n%s\n' {line} >>{DROP_INS}/firewall.conf")]
    } else {
        let files = format!("/etc/iptables/rules.v{version} /etc/iptables/{program}.rules /etc/sysconfig/{program}");
        vec![
            format!("file=$(ls {files} 2>/dev/null | head -n 1)"),
            format!("{program}-save >\"${{file:?install iptables-persistent or iptables-services}}\""),
        ]
    };
    (command, saving)
}
