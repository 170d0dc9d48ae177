//! Events of this host for `docker events`: a bounded history and a broadcast channel.

use std::collections::VecDeque;
use std::sync::Mutex;

use skep_types::container::Event;
use tokio::sync::broadcast;

/// Events of each class that are kept for `--since`. Docker keeps the same number of all events together.
const HISTORY: usize = 256;
/// Number of events that a slow subscriber may lag behind before it misses some.
const QUEUE: usize = 1024;
/// Actions that change nothing. Tools cause them often. Actions of execs begin with `exec_`.
const ACCESS: [&str; 4] = ["attach", "detach", "resize", "top"];

/// Events with a separate history, so that frequent ones do not displace others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Change,
    Access,
    HealthCheck,
}

#[derive(Debug, Default)]
struct History {
    /// Number of events so far.
    count: u64,
    /// The last events of each class with their numbers.
    kept: [VecDeque<(u64, Event)>; 3],
}

impl History {
    fn add(&mut self, class: Class, event: Event) {
        self.count += 1;
        let kept = &mut self.kept[class as usize];
        if kept.len() == HISTORY {
            kept.pop_front();
        }
        kept.push_back((self.count, event));
    }

    /// Returns all events in the order in which they were published.
    fn all(&self) -> Vec<Event> {
        let mut all: Vec<&(u64, Event)> = self.kept.iter().flatten().collect();
        all.sort_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, event)| event.clone()).collect()
    }
}

/// History and subscribers of this host's events.
#[derive(Debug)]
pub struct EventLog {
    history: Mutex<History>,
    sender: broadcast::Sender<Event>,
}

impl Default for EventLog {
    fn default() -> Self {
        Self { history: Mutex::default(), sender: broadcast::channel(QUEUE).0 }
    }
}

impl EventLog {
    /// Publishes an event of this host, with the current time.
    pub fn emit(&self, kind: &str, action: &str, id: &str, attributes: impl IntoIterator<Item = (String, String)>) {
        self.publish(Event {
            kind: kind.to_owned(),
            action: action.to_owned(),
            id: id.to_owned(),
            attributes: attributes.into_iter().collect(),
            time: crate::now(),
            swarm: false,
        });
    }

    /// Publishes an event.
    pub fn publish(&self, event: Event) {
        let is_access = event.action.starts_with("exec_") || ACCESS.contains(&event.action.as_str());
        self.add(if is_access { Class::Access } else { Class::Change }, event);
    }

    /// Publishes an event of a process that a health check runs.
    pub(crate) fn publish_health_check(&self, event: Event) {
        self.add(Class::HealthCheck, event);
    }

    fn add(&self, class: Class, event: Event) {
        let mut history = crate::lock(&self.history);
        history.add(class, event.clone());
        // Sending fails if there are no subscribers, which is not an error. It happens under the lock so that a new
        // subscriber sees each event exactly once.
        let _ = self.sender.send(event);
    }

    /// Returns the history and a receiver for all later events.
    pub fn subscribe(&self) -> (Vec<Event>, broadcast::Receiver<Event>) {
        let history = crate::lock(&self.history);
        (history.all(), self.sender.subscribe())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_events_do_not_push_others_out_of_the_history() {
        let events = EventLog::default();
        events.emit("container", "start", "a", []);
        events.emit("container", "exec_start: ls", "a", []);
        for _ in 0..=HISTORY {
            events.publish_health_check(Event { action: "exec_start: check".to_owned(), ..Event::default() });
        }
        events.emit("container", "die", "a", []);
        let (history, _) = events.subscribe();
        let actions: Vec<&str> = history.iter().map(|e| e.action.as_str()).collect();
        assert_eq!(actions.len(), HISTORY + 3);
        assert_eq!((&actions[..3], actions.last()), (&["start", "exec_start: ls", "exec_start: check"][..], Some(&"die")));
    }
}
