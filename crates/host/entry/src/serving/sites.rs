//! Updates the sites of the routes that have changed. Sites share their tasks and the counters of their services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use skep_types::dataplane::IngressBackend;
use skep_types::entry::{LoggedRequests, Route, RouteKey, backend_changes};
use skep_types::list::{ItemChange, Keyed};
use skep_types::metrics::ResponseCounts;

use super::{Responses, Site};
use crate::routes::RouteTable;
use crate::tasks::{Task, TaskKey};

/// Values with the number of sites that use each.
type Counted<K, V> = BTreeMap<K, (Arc<V>, usize)>;

fn acquire<K: Ord, V>(all: &mut Counted<K, V>, key: K, create: impl FnOnce() -> Arc<V>) -> Arc<V> {
    let (value, users) = all.entry(key).or_insert_with(|| (create(), 0));
    *users += 1;
    Arc::clone(value)
}

/// Returns the value if this was its last user.
fn release<K: Ord, V>(all: &mut Counted<K, V>, key: &K) -> Option<Arc<V>> {
    let (_, users) = all.get_mut(key)?;
    *users -= 1;
    if *users == 0 { all.remove(key).map(|(value, _)| value) } else { None }
}

/// The sites of the current configuration.
#[derive(Debug, Default)]
pub(super) struct Sites {
    by_route: BTreeMap<RouteKey, Arc<Site>>,
    tasks: Counted<TaskKey, Task>,
    /// By the name of the service.
    responses: Counted<String, Responses>,
    /// Number of sites that log all requests.
    logging: usize,
}

impl Sites {
    /// Applies changes of routes, also to the table. Returns the tasks that no site has any more.
    pub(super) fn follow(&mut self, changes: &[ItemChange<'_, Route>], table: &mut RouteTable<Arc<Site>>) -> Vec<Arc<Task>> {
        let (mut hosts, mut released) = (BTreeSet::new(), Vec::new());
        for &(old, new) in changes {
            hosts.extend(old.or(new).map(|route| &route.host));
            let former = old.and_then(|old| self.by_route.remove(&old.key()));
            let mut tasks = former.map(|site| site.tasks.clone()).unwrap_or_default();
            // With another port or protocol, all tasks need new connections.
            let comparable = old.filter(|old| new.is_some_and(|new| (old.port, old.protocol) == (new.port, new.protocol)));
            if comparable.is_none() {
                released.extend(tasks.drain(..).map(|task| task.key));
            }
            if let Some(route) = new {
                released.extend(self.update_tasks(&mut tasks, comparable, route));
                self.add(route, tasks);
            }
        }
        for host in hosts {
            table.remove(host);
            for (_, site) in self.by_route.range((host.clone(), String::new())..).take_while(|(key, _)| key.0 == *host) {
                table.insert(host.clone(), site.path.clone(), site.rules.path_match, Arc::clone(site));
            }
        }
        // Releases come last, so that tasks and counters survive a move to another route.
        for old in changes.iter().filter_map(|(old, _)| *old) {
            release(&mut self.responses, &old.service);
            self.logging -= usize::from(old.rules.log == LoggedRequests::All);
        }
        released.iter().filter_map(|key| release(&mut self.tasks, key)).collect()
    }

    /// Turns the tasks of `old` into those of `new`. Returns the removed ones.
    fn update_tasks(&mut self, tasks: &mut Vec<Arc<Task>>, old: Option<&Route>, new: &Route) -> Vec<TaskKey> {
        let key_of = |backend: &IngressBackend| (SocketAddr::from((backend.addr, new.port)), backend.task, new.protocol);
        let mut removed = Vec::new();
        for (before, after) in backend_changes((old, Some(new))) {
            let Some(key) = after.or(before).map(key_of) else { continue };
            let position = tasks.partition_point(|task| task.key.0 < key.0);
            if before.is_some() {
                removed.push(tasks.remove(position).key);
            }
            if after.is_some() {
                tasks.insert(position, acquire(&mut self.tasks, key, || Task::new(key)));
            }
        }
        removed
    }

    fn add(&mut self, route: &Route, tasks: Vec<Arc<Task>>) {
        let site = Site {
            protocol: route.protocol,
            redirects: route.redirects,
            host: route.host.clone(),
            // Requests are compared in this form.
            path: crate::path::normalize(&route.path).into_owned(),
            rules: route.rules.clone(),
            tasks,
            responses: acquire(&mut self.responses, route.service.clone(), Arc::default),
        };
        self.logging += usize::from(route.rules.log == LoggedRequests::All);
        self.by_route.insert(route.key(), Arc::new(site));
    }

    pub(super) fn logs_successes(&self) -> bool {
        self.logging > 0
    }

    pub(super) fn response_counts(&self) -> ResponseCounts {
        let read = |responses: &Responses| responses.each_ref().map(|count| count.load(Ordering::Relaxed));
        self.responses.iter().map(|(service, (responses, _))| (service.clone(), read(responses))).collect()
    }
}
