//! Divides connections and requests among the addresses of clients, so that none of them can use up what all share.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard};

use skep_types::sync::lock;

use crate::client::Activity;

/// Max connections of all clients. Each needs up to 50 KiB while it is idle.
pub(crate) const MAX_CONNECTIONS: usize = 10_000;
/// Max current requests and WebSockets of one address. This is enough for the office of a large company.
pub(crate) const MAX_REQUESTS_OF_ADDRESS: usize = 1024;
/// Max connections of one address. There are more than requests, so that a client at its limit still gets an answer with the reason.
pub(crate) const MAX_CONNECTIONS_OF_ADDRESS: usize = 1280;
/// Number of current requests from which on an address gets no more than [`MODEST`]. Each occupies a connection to a task.
const MANY_REQUESTS: usize = 10_000;
/// Connections or requests that an address keeps even if the entry is full. A few browsers need this many.
const MODEST: usize = 32;

/// The connections and requests of all clients.
#[derive(Debug, Default)]
pub(crate) struct Shares(Mutex<Clients>);

#[derive(Debug, Default)]
struct Clients {
    by_address: HashMap<IpAddr, Client>,
    connections: usize,
    requests: usize,
}

#[derive(Debug, Default)]
struct Client {
    connections: Vec<Arc<Activity>>,
    requests: usize,
    /// The address is a trusted proxy, which stands for many clients.
    is_proxy: bool,
    password_turn: Arc<tokio::sync::Mutex<()>>,
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionShare {
    shares: Arc<Shares>,
    address: IpAddr,
    pub(crate) activity: Arc<Activity>,
}

/// Counts a request until it is dropped.
#[derive(Debug)]
pub(crate) struct RequestShare {
    shares: Arc<Shares>,
    address: IpAddr,
}

/// Returns the address under which a client is counted. With IPv6, each client has a whole /64 network.
fn counted(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

impl Client {
    fn longest_idle(&self) -> Option<&Arc<Activity>> {
        let idle = self.connections.iter().filter_map(|activity| Some((activity.idle_since()?, activity)));
        idle.min_by_key(|(since, _)| *since).map(|(_, activity)| activity)
    }
}

impl Clients {
    /// Chooses the connection that makes room when the entry is full. `own` is the number that the new client already has.
    fn dispensable(&self, own: usize) -> Option<(IpAddr, &Arc<Activity>)> {
        let mut clients: Vec<_> = self.by_address.iter().collect();
        clients.sort_unstable_by_key(|(_, client)| Reverse(client.connections.len()));
        clients.into_iter().find_map(|(address, client)| {
            let is_greedy = !client.is_proxy && client.connections.len() > MODEST.max(own + 1);
            let busy = if is_greedy { client.connections.last() } else { None };
            Some((*address, client.longest_idle().or(busy)?))
        })
    }

    /// Closes another connection if a new one needs its room. Returns false if none can be closed.
    fn make_room(&mut self, address: IpAddr, is_proxy: bool) -> bool {
        let client = self.by_address.get(&address).filter(|_| !is_proxy);
        let own = client.map_or(0, |client| client.connections.len());
        let chosen = if own >= MAX_CONNECTIONS_OF_ADDRESS {
            client.and_then(Client::longest_idle).map(|activity| (address, activity))
        } else if self.connections >= MAX_CONNECTIONS {
            self.dispensable(own)
        } else {
            return true;
        };
        let Some((owner, activity)) = chosen.map(|(owner, activity)| (owner, Arc::clone(activity))) else { return false };
        activity.evict();
        self.remove_connection(owner, &activity);
        true
    }

    fn remove_connection(&mut self, address: IpAddr, activity: &Arc<Activity>) {
        let Some(client) = self.by_address.get_mut(&address) else { return };
        if let Some(position) = client.connections.iter().rposition(|other| Arc::ptr_eq(other, activity)) {
            client.connections.remove(position);
            self.connections -= 1;
        }
        self.forget_unused(address);
    }

    fn forget_unused(&mut self, address: IpAddr) {
        if self.by_address.get(&address).is_some_and(|client| client.connections.is_empty() && client.requests == 0) {
            self.by_address.remove(&address);
        }
    }
}

impl Shares {
    fn lock(&self) -> MutexGuard<'_, Clients> {
        // All changes are complete before a possible panic.
        lock(&self.0)
    }

    /// Counts a new connection, for which another one may be closed. Returns `None` if there is no room for it.
    pub(crate) fn connection(self: &Arc<Self>, address: IpAddr, is_proxy: bool) -> Option<ConnectionShare> {
        let (address, mut clients) = (counted(address), self.lock());
        if !clients.make_room(address, is_proxy) {
            return None;
        }
        let activity = Arc::new(Activity::new());
        clients.connections += 1;
        let client = clients.by_address.entry(address).or_default();
        client.is_proxy = is_proxy;
        client.connections.push(Arc::clone(&activity));
        Some(ConnectionShare { shares: Arc::clone(self), address, activity })
    }

    /// Counts a new request. Returns `None` if the address has too many.
    pub(crate) fn request(self: &Arc<Self>, address: IpAddr, is_proxy: bool) -> Option<Arc<RequestShare>> {
        let (address, mut clients) = (counted(address), self.lock());
        let limit = if clients.requests < MANY_REQUESTS { MAX_REQUESTS_OF_ADDRESS } else { MODEST };
        let client = clients.by_address.entry(address).or_default();
        if client.requests >= limit && !is_proxy {
            return None;
        }
        client.requests += 1;
        clients.requests += 1;
        Some(Arc::new(RequestShare { shares: Arc::clone(self), address }))
    }

    /// Returns the lock with which the current requests of an address take turns at the slow check of passwords.
    pub(crate) fn password_turn(&self, address: IpAddr) -> Arc<tokio::sync::Mutex<()>> {
        self.lock().by_address.get(&counted(address)).map(|client| Arc::clone(&client.password_turn)).unwrap_or_default()
    }
}

impl Drop for ConnectionShare {
    fn drop(&mut self) {
        self.shares.lock().remove_connection(self.address, &self.activity);
    }
}

impl Drop for RequestShare {
    fn drop(&mut self) {
        let mut clients = self.shares.lock();
        clients.requests -= 1;
        if let Some(client) = clients.by_address.get_mut(&self.address) {
            client.requests -= 1;
        }
        clients.forget_unused(self.address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(n: usize) -> IpAddr {
        std::net::Ipv4Addr::from_bits(u32::try_from(n).unwrap()).into()
    }

    /// Opens connections that carry a WebSocket.
    fn busy(shares: &Arc<Shares>, address: IpAddr, is_proxy: bool, count: usize) -> Vec<ConnectionShare> {
        let open = |_| {
            let share = shares.connection(address, is_proxy).unwrap();
            share.activity.set_upgraded();
            share
        };
        (0..count).map(open).collect()
    }

    fn evicted(all: &[ConnectionShare]) -> usize {
        all.iter().filter(|share| share.activity.is_evicted()).count()
    }

    #[test]
    fn address_at_its_limit_replaces_only_its_own_idle_connections() {
        let shares = Arc::<Shares>::default();
        let other = shares.connection(address(2), false).unwrap();
        let used = busy(&shares, "2001:db8::1".parse().unwrap(), false, MAX_CONNECTIONS_OF_ADDRESS - 2);
        let open = || shares.connection("2001:db8::2".parse().unwrap(), false);
        let idle = [open().unwrap(), open().unwrap(), open().unwrap()];
        assert_eq!(idle.each_ref().map(|share| share.activity.is_evicted()), [true, false, false]);
        idle.iter().for_each(|share| share.activity.set_upgraded());
        assert!(open().is_none() && evicted(&used) == 0 && !other.activity.is_evicted());
        drop((other, used, idle));
        assert!(shares.lock().by_address.is_empty() && shares.lock().connections == 0);
    }

    #[test]
    fn full_entry_takes_connections_from_the_address_with_the_most() {
        let shares = Arc::<Shares>::default();
        let idle = shares.connection(address(1), false).unwrap();
        let (smaller, larger) = (busy(&shares, address(2), false, 100), busy(&shares, address(3), false, 200));
        let proxy = busy(&shares, address(4), true, MAX_CONNECTIONS - 301);
        let new = busy(&shares, address(5), false, 10);
        assert_eq!([&larger, &smaller, &proxy, &new].map(|all| evicted(all)), [10, 0, 0, 0]);
        assert!(!idle.activity.is_evicted() && shares.lock().connections == MAX_CONNECTIONS);
    }

    #[test]
    fn full_entry_keeps_the_requests_of_modest_clients() {
        let shares = Arc::<Shares>::default();
        let idle = shares.connection(address(1), false).unwrap();
        let _used = [busy(&shares, address(2), false, MODEST), busy(&shares, address(3), true, MAX_CONNECTIONS - MODEST - 1)];
        let _new = busy(&shares, address(4), false, 1);
        assert!(idle.activity.is_evicted() && shares.connection(address(5), false).is_none());
    }

    #[test]
    fn requests_are_limited_for_each_address_but_not_for_proxies() {
        let shares = Arc::<Shares>::default();
        let begin = |n, is_proxy| (0..MANY_REQUESTS).map_while(|_| shares.request(address(n), is_proxy)).collect::<Vec<_>>();
        let all = [begin(1, false), begin(2, true), begin(3, false)];
        assert_eq!(all.each_ref().map(Vec::len), [MAX_REQUESTS_OF_ADDRESS, MANY_REQUESTS, MODEST]);
        drop(all);
        assert!(shares.lock().by_address.is_empty() && shares.lock().requests == 0);
    }
}
