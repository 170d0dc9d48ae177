//! Checks the example in the documentation of this crate.

use std::net::Ipv4Addr;

use skep_types::Ipv4Net;
use skep_types::spec::Protocol;

use crate::facts::{Bridge, ContainerNetworks, Endpoint, EndpointNetwork, Facts, Published, Side};
use crate::nft::delta::NftOp;
use crate::nft::words;
use crate::state::{NetnsState, Ns};
use crate::{NetworkStep, diff, host::host};

/// Describes a step for the example.
fn shown(desired: &NetnsState, step: &NetworkStep) -> Vec<String> {
    match step {
        NetworkStep::AddLink(name, link) => {
            vec![format!("AddLink  {name}, port of {}", link.master.as_deref().unwrap_or("nothing"))]
        }
        NetworkStep::Nft(family, name, ops) => ops
            .iter()
            .flat_map(|op| {
                let NftOp::AddElements(set, elements) = op else { return vec![format!("{op:?}")] };
                let table = &desired.tables[&(*family, name.clone())].sets[set];
                let shown = |(key, datum): (&Vec<u8>, _)| {
                    format!("Nft      {name}, set {set}: {} : {}", words::key(&table.key, key), words::value(table, datum))
                };
                elements.iter().map(shown).collect()
            })
            .collect(),
        other => vec![format!("{other:?}")],
    }
}

#[test]
fn example_in_the_documentation_is_the_output_of_the_planner() {
    let gateway = Ipv4Addr::new(172, 17, 0, 1);
    let addr = Ipv4Addr::new(172, 17, 0, 2);
    let bridge = Bridge {
        link: "docker0".to_owned(),
        given: false,
        v4: Some(Side::new(Ipv4Net::new(gateway, 16).into())),
        v6: None,
        internal: false,
        masquerade: true,
        isolated: false,
        mtu: 1500,
        gwbridge: false,
        trusted: Vec::new(),
    };
    let endpoint = Endpoint {
        attach: EndpointNetwork::Bridge("docker0".to_owned()),
        ifname: "eth0".to_owned(),
        veth: Some("veth1".to_owned()),
        net: Some(Ipv4Net::new(addr, 16)),
        gateway: Some(gateway),
        direct: false,
        mtu: 1500,
        net6: None,
        gateway6: None,
        mac: None,
        link_local: Vec::new(),
        sysctls: Vec::new(),
        routes: Vec::new(),
    };
    let port = Published {
        protocol: Protocol::Tcp,
        host_ip: Ipv4Addr::UNSPECIFIED.into(),
        host_port: 8080,
        addr: addr.into(),
        port: 80,
    };
    let container = ContainerNetworks {
        ns: Ns::Sandbox("web".to_owned()),
        endpoints: vec![endpoint],
        ports: vec![port],
        open: Vec::new(),
        ingress: None,
        ingress_ports: Vec::new(),
        dns_port: None,
        is_isolated: false,
    };
    let before = Facts { bridges: vec![bridge], ..Facts::default() };
    let after = Facts { containers: vec![container], ..before.clone() };
    let desired = host(&after);
    let steps = diff(&host(&before), &desired);
    let example: String = steps.iter().flat_map(|s| shown(&desired, s)).map(|line| format!("//! {line}\n")).collect();
    assert!(include_str!("lib.rs").contains(&example), "the example must be:\n{example}");
}
