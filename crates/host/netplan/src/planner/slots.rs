//! Numbers the backends of a load balancer from 0 without gaps, so that the kernel can choose one with a random number. The last backend
//! takes the number of one that leaves, so a change touches at most two elements.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::nft::{Datum, Elements, bytes};
use crate::version::octets;

/// The backends of one load balancer, in a map that several of them share.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    /// The fields of the keys before the number.
    prefix: Vec<u8>,
    /// Port of the backends, if it is translated.
    port: Option<u16>,
    order: Vec<IpAddr>,
    numbers: BTreeMap<IpAddr, usize>,
}

impl Slots {
    pub(crate) fn new(prefix: Vec<u8>, port: Option<u16>) -> Self {
        Self { prefix, port, ..Self::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.order.len()
    }

    /// Adds or removes a backend.
    pub(crate) fn set(&mut self, addr: IpAddr, is_backend: bool, map: &mut Elements) {
        match (self.numbers.get(&addr).copied(), is_backend) {
            (None, true) => {
                self.order.push(addr);
                self.write(self.order.len() - 1, map);
            }
            (Some(number), false) => {
                self.numbers.remove(&addr);
                self.order.swap_remove(number);
                map.remove(&self.key(self.order.len()));
                self.write(number, map);
            }
            _ => {}
        }
    }

    /// Removes all backends.
    pub(crate) fn clear(&mut self, map: &mut Elements) {
        while let Some(last) = self.order.last().copied() {
            self.set(last, false, map);
        }
    }

    fn key(&self, number: usize) -> Vec<u8> {
        bytes(&[&self.prefix, &u32::try_from(number).unwrap_or(u32::MAX).to_ne_bytes()])
    }

    fn write(&mut self, number: usize, map: &mut Elements) {
        let Some(addr) = self.order.get(number).copied() else { return };
        self.numbers.insert(addr, number);
        let value = self.port.map_or_else(|| octets(addr), |port| bytes(&[&octets(addr), &port.to_be_bytes()]));
        map.insert(self.key(number), Datum::Value(value));
    }
}
