//! Access of the hosts to everything that the machine can reach: forwarding, masquerading, and rules of other programs
//! that prevent it.

use std::collections::BTreeSet;

use skep_host_api::net::NetHost;
use skep_netplan::doctor::FilteredTraffic;
use skep_netplan::nft::rule::{base, in_net, join, oif_not};
use skep_netplan::nft::{ChainKind, Expr, Family, HookPoint, LoadedProperty, Table, delta};
use skep_netplan::state::LinkKind;
use skep_netplan::{NetworkStep, Ns};
use skep_types::Ipv4Net;

use crate::lan::{FORWARDING, Lan};
use crate::state::PlaygroundState;
use crate::{PlaygroundConfig, PlaygroundError};

/// Table with the rule for outgoing packets.
const TABLE: &str = "skep-playground";
/// Priority of source address translation, as in other programs.
const SOURCE_NAT: i32 = 100;

impl Lan {
    /// Lets the hosts reach other networks through the machine, with its address. Call this before forwarding is switched
    /// on.
    ///
    /// # Errors
    /// The kernel rejects an operation, or the state cannot be written.
    pub(crate) fn open_way_out(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        let forwards = std::fs::read_to_string(format!("/proc/sys/{FORWARDING}")).is_ok_and(|value| value.trim() == "1");
        if !forwards {
            PlaygroundState::change(config, |state| state.started_forwarding = true)?;
        }
        let hosts = Ipv4Net::new(config.address(0), 24).into();
        let rule = join(vec![in_net(LoadedProperty::IpSaddr, hosts), oif_not(&config.bridge), vec![Expr::Masquerade]]);
        let chain = base(ChainKind::Nat, HookPoint::Postrouting, SOURCE_NAT, vec![rule]);
        let table = Table { chains: [("masquerade".to_owned(), chain)].into(), ..Table::default() };
        self.apply(&Ns::Host, &[NetworkStep::Nft(Family::Ip, TABLE.to_owned(), delta::delta(None, &table))])
    }

    /// Removes the rules. Call this after the removal of the bridge.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub(crate) fn close_way_out(&self, state: &PlaygroundState) -> Result<(), PlaygroundError> {
        self.apply(&Ns::Host, &[NetworkStep::DelTable(Family::Ip, TABLE.to_owned())])?;
        // Programs that have created a bridge since then, such as Docker, rely on forwarding.
        let bridge = |found: skep_host_api::net::FoundObjects| found.links.values().any(|(kind, _)| *kind == LinkKind::Bridge);
        if state.started_forwarding && self.net.found(&Ns::Host).is_ok_and(|found| !bridge(found)) {
            self.apply(&Ns::Host, &[NetworkStep::Sysctl(FORWARDING.to_owned(), "0".to_owned())])?;
        }
        Ok(())
    }

    /// Returns the chains of other programs that drop forwarded packets by default, as `family table chain`.
    #[must_use]
    pub fn obstacles(&self) -> BTreeSet<String> {
        let chains = self.net.foreign_chains().unwrap_or_default();
        let forward = chains.into_iter().filter(|chain| chain.traffic == FilteredTraffic::Forward);
        // The hosts reach other networks through IPv4 only.
        forward.map(|chain| chain.name).filter(|name| !name.starts_with("ip6 ")).collect()
    }
}
