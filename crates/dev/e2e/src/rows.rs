//! A stand-in for a database: a shell script that appends rows to two volumes, and the record of the rows that it has acknowledged.
//!
//! The script (`rows.sh`) writes a journal into a directory of the machine, which no fault of a host affects. Each task first records the
//! rows that it finds. So every start is checked, also that of a task that ran only for a moment.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The mount points of the two volumes, without the slash.
pub const VOLUMES: [&str; 2] = ["a", "b"];
/// The variables that the script needs.
pub const VARIABLES: [&str; 2] = ["TASK={{.Task.ID}}", "NODE={{.Node.Hostname}}"];
/// The command of a service whose `/journal` is the directory of a [`Journal`].
pub const COMMAND: &str = "sh /journal/rows.sh";

/// Returns the time of the journal: seconds since the start of the machine.
///
/// # Panics
/// If the kernel does not report it.
#[must_use]
pub fn now() -> f64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    text.split(' ').next().and_then(|seconds| seconds.parse().ok()).unwrap_or_else(|| panic!("read /proc/uptime: {text:?}"))
}

/// Returns the content of the file `constant`, which the script creates in each volume.
#[must_use]
pub fn constant() -> String {
    (1..=20_000).map(|number| format!("{number}\n")).collect()
}

/// The start of a task.
#[derive(Debug, Clone, PartialEq)]
pub struct Start {
    /// ID of the task.
    pub task: String,
    /// Host name of its node.
    pub node: String,
    /// Time of the start.
    pub time: f64,
    /// The rows that it found in each volume.
    pub found: [Vec<String>; 2],
    /// For each volume, the times of the acknowledged rows that it did not find, oldest first.
    pub missing: [Vec<f64>; 2],
}

impl Start {
    /// True if the task found all acknowledged rows.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing.iter().all(Vec::is_empty)
    }

    /// Returns the seconds from the first missing row to the last one.
    #[must_use]
    pub fn missing_seconds(&self) -> f64 {
        self.missing.iter().filter_map(|times| Some(times.last()? - times.first()?)).fold(0.0, f64::max)
    }

    /// True if both volumes are from one moment. The script writes each row to the first volume first.
    #[must_use]
    pub fn is_one_moment(&self) -> bool {
        is_one_moment(&self.found)
    }
}

/// True if the rows of two volumes are from one moment.
#[must_use]
pub fn is_one_moment([first, second]: &[Vec<String>; 2]) -> bool {
    second.last().map_or(first.len() <= 1, |last| first.iter().rev().take(2).any(|row| row == last))
}

impl std::fmt::Display for Start {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ([a, b], [lost_a, lost_b]) = (self.found.each_ref().map(Vec::len), self.missing.each_ref().map(Vec::len));
        write!(f, "task {} started on {} with {a} and {b} rows", self.task, self.node)?;
        if !self.is_complete() {
            write!(f, ", without {lost_a} and {lost_b} acknowledged rows from {:.1} s", self.missing_seconds())?;
        }
        Ok(())
    }
}

/// Something in the journal that a test must judge.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A writer has started. From now on, the rows that it did not find are no longer expected.
    Writer(Start),
    /// A task that only reads has started.
    Reader(Start),
    /// This task has acknowledged a row after a newer one had started on another node.
    SecondWriter(String),
}

/// Reads the journal of one database.
#[derive(Debug, Default)]
pub struct Journal {
    dir: PathBuf,
    /// Bytes that have been read.
    position: usize,
    /// The rows that each volume must have, with the times of their acknowledgements.
    expected: [BTreeMap<String, f64>; 2],
    /// Node of each writer.
    nodes: BTreeMap<String, String>,
    /// The latest writer.
    task: String,
    /// Time of its latest row.
    last_row: Option<f64>,
}

impl Journal {
    /// Creates the directory, with the script.
    ///
    /// # Panics
    /// If it cannot be written.
    #[must_use]
    pub fn create(dir: &Path) -> Self {
        let written = std::fs::create_dir_all(dir).and_then(|()| std::fs::write(dir.join("rows.sh"), include_str!("rows.sh")));
        written.unwrap_or_else(|e| panic!("create {}: {e}", dir.display()));
        Self { dir: dir.to_owned(), ..Self::default() }
    }

    /// Returns the options of `service create` for a task that uses the volumes `PREFIX_a` and `PREFIX_b`, and this journal.
    #[must_use]
    pub fn options(&self, prefix: &str) -> String {
        self.options_with(&VOLUMES.map(|volume| format!("{prefix}_{volume}")))
    }

    /// Like [`options`](Self::options), with the names of the volumes.
    #[must_use]
    pub fn options_with(&self, names: &[String; 2]) -> String {
        let volumes = [0, 1].map(|number| format!("--mount src={},dst=/{}", names[number], VOLUMES[number])).join(" ");
        let journal = format!("--mount type=bind,src={},dst=/journal", self.dir.display());
        format!("{volumes} {journal} -e {} --network host --stop-grace-period 5s --restart-delay 0s", VARIABLES.join(" -e "))
    }

    /// Returns the directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the ID of the latest writer. It is empty before the first one.
    #[must_use]
    pub fn task(&self) -> &str {
        &self.task
    }

    /// Returns the host of the latest writer.
    #[must_use]
    pub fn node(&self) -> &str {
        self.nodes.get(&self.task).map_or("", String::as_str)
    }

    /// True if the latest writer has acknowledged a row after this time.
    #[must_use]
    pub fn has_written_since(&self, time: f64) -> bool {
        self.last_row > Some(time)
    }

    /// Returns the rows that a volume must have.
    #[must_use]
    pub fn expected(&self, volume: usize) -> BTreeSet<String> {
        self.expected[volume].keys().cloned().collect()
    }

    /// Reads the new lines.
    ///
    /// # Panics
    /// If a line is not one of the script's.
    pub fn read(&mut self) -> Vec<Event> {
        // The first task creates the file.
        let text = std::fs::read_to_string(self.dir.join("lines")).unwrap_or_default();
        let mut events = Vec::new();
        for line in text[self.position..].split_inclusive('\n').take_while(|line| line.ends_with('\n')) {
            self.position += line.len();
            let words: Vec<&str> = line.split_whitespace().collect();
            let time = words.get(2).and_then(|time| time.parse().ok());
            match (words.as_slice(), time) {
                (["ack", task, _, row], Some(time)) => events.extend(self.acknowledge(task, time, row)),
                (["read", task, _, node], Some(time)) => events.push(Event::Reader(self.start(task, time, node))),
                (["write", task, _, node], Some(time)) => events.push(Event::Writer(self.start_writer(task, time, node))),
                _ => panic!("invalid line in {}: {line:?}", self.dir.display()),
            }
        }
        events
    }

    fn acknowledge(&mut self, task: &str, time: f64, row: &str) -> Option<Event> {
        if self.nodes.get(task).is_some_and(|node| node != self.node()) {
            return Some(Event::SecondWriter(task.to_owned()));
        }
        if task == self.task {
            self.last_row = Some(time);
        }
        for rows in &mut self.expected {
            rows.insert(row.to_owned(), time);
        }
        None
    }

    fn start(&self, task: &str, time: f64, node: &str) -> Start {
        let found = VOLUMES.map(|volume| read_rows(&self.dir.join(format!("{task}.{volume}"))));
        let missing = [0, 1].map(|volume| {
            let found: BTreeSet<&String> = found[volume].iter().collect();
            // Another task may have added rows while this one was reading.
            let missing = self.expected[volume].iter().filter(|(row, at)| **at < time && !found.contains(row));
            let mut times: Vec<f64> = missing.map(|(_, at)| *at).collect();
            times.sort_by(f64::total_cmp);
            times
        });
        Start { task: task.to_owned(), node: node.to_owned(), time, found, missing }
    }

    fn start_writer(&mut self, task: &str, time: f64, node: &str) -> Start {
        let start = self.start(task, time, node);
        let is_same_node = node == self.node();
        for (expected, found) in self.expected.iter_mut().zip(&start.found) {
            let mut earlier = std::mem::take(expected);
            // Rows of a restored backup count as acknowledged, too.
            expected.extend(found.iter().map(|row| (row.clone(), earlier.remove(row).unwrap_or(time))));
            expected.extend(earlier.into_iter().filter(|(_, at)| is_same_node && *at >= time));
        }
        self.nodes.insert(task.to_owned(), node.to_owned());
        (self.task, self.last_row) = (task.to_owned(), None);
        start
    }
}

/// Returns the rows in a file. A missing file has none.
#[must_use]
pub fn read_rows(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_reports_missing_rows_and_second_writers() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::create(dir.path());
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("new.a", "old-1\nold-2\n");
        write("new.b", "old-1\n");
        let old = "write old 1 n1\nack old 2 old-1\nack old 3 old-2\nack old 5 old-3\n";
        write("lines", &format!("{old}write new 6 n2\nack old 7 old-4\nack new 8 new-1\nack new 9 unfinis"));
        let events = journal.read();
        let [Event::Writer(first), Event::Writer(second), Event::SecondWriter(late)] = events.as_slice() else {
            panic!("{events:?}");
        };
        assert!(first.is_complete() && second.is_one_moment());
        assert_eq!((&second.missing, second.missing_seconds(), late.as_str()), (&[vec![5.0], vec![3.0, 5.0]], 2.0, "old"));
        assert_eq!(journal.expected(1), ["old-1", "new-1"].map(str::to_owned).into());
        assert!(journal.node() == "n2" && journal.has_written_since(7.0) && !journal.has_written_since(8.0));
        assert_eq!(journal.read(), []);
    }

    #[test]
    fn first_volume_may_be_one_row_ahead() {
        let rows = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
        for (first, second, expected) in [("12", "12", true), ("12", "1", true), ("123", "1", false), ("1", "12", false)] {
            assert_eq!(is_one_moment(&[rows(first), rows(second)]), expected, "{first} {second}");
        }
    }
}
