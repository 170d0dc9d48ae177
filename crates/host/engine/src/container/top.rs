//! `docker top` with arguments for the host's `ps`, which lists all processes of the host.

use std::collections::BTreeSet;

use async_recursion::async_recursion as boxed;
use skep_types::usage::ProcessTable;

use crate::Engine;
use crate::error::{Result, internal, invalid};

impl Engine {
    /// Runs the host's `ps` and returns the rows of a container's processes.
    ///
    /// # Errors
    /// 400 if `ps` rejects the arguments or its output has no column PID, 404, 409 if the container is not running, 500 if the host
    /// has no `ps`.
    #[boxed]
    pub async fn ps(&self, target: &str, arguments: &str) -> Result<ProcessTable> {
        let words: Vec<&str> = arguments.split_ascii_whitespace().collect();
        if let Some(word) = words.iter().find(|word| renames_pid(word)) {
            return Err(invalid(format!(
                "specifying {word:?} is not allowed: the column PID selects the container's processes"
            )));
        }
        let pids: BTreeSet<i32> = self.processes(target).await?.iter().map(|p| p.pid).collect();
        let list = pids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        let missing = |e: std::io::Error| internal(&format!("run the host's ps with the arguments {arguments:?}"), e);
        let with_list: Vec<&str> = words.iter().copied().chain(["-q", list.as_str()]).collect();
        let mut output = self.runtime.ps(&with_list).await.map_err(missing)?;
        if !output.status.success() {
            // Some arguments, such as `f`, cannot be combined with a list of processes.
            output = self.runtime.ps(&words).await.map_err(missing)?;
        }
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr);
            let reason = text.lines().find(|line| !line.trim().is_empty()).unwrap_or("failed without an error message");
            return Err(invalid(format!("ps: {reason}")));
        }
        select(&String::from_utf8_lossy(&output.stdout), &pids)
            .ok_or_else(|| invalid(format!("Couldn't find PID field in ps output: add the column pid to {arguments:?}")))
    }
}

/// True for an argument such as `ppid=PID`. It gives another column the title `PID`, which is needed to find the process IDs.
fn renames_pid(word: &str) -> bool {
    word.split_once('=').is_some_and(|(column, title)| column != "pid" && title.starts_with("PID"))
}

/// Returns the rows of the given processes. Rows without a process ID, such as those of threads, belong to the process above them.
fn select(output: &str, pids: &BTreeSet<i32>) -> Option<ProcessTable> {
    let mut lines = output.lines().map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
    let titles = lines.next()?;
    let column = titles.iter().position(|title| *title == "PID")?;
    let (mut rows, mut is_selected) = (Vec::new(), false);
    for fields in lines.filter(|fields| fields.len() >= titles.len()) {
        if fields[column] != "-" {
            is_selected = fields[column].parse::<i32>().is_ok_and(|pid| pids.contains(&pid));
        }
        if is_selected {
            // Only the last column may contain spaces.
            let (first, last) = fields.split_at(titles.len() - 1);
            rows.push(first.iter().map(|field| (*field).to_owned()).chain([last.join(" ")]).collect());
        }
    }
    Some(ProcessTable { titles: titles.into_iter().map(str::to_owned).collect(), rows })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_selected_by_process_id() {
        let output = "  PID TTY COMMAND\n    1 ? init\n   42 ? sh -c  ls\n    - - thread\n    7 ? other\n";
        let table = select(output, &BTreeSet::from([42])).expect("a column PID");
        assert_eq!(table.titles, ["PID", "TTY", "COMMAND"]);
        assert_eq!(table.rows, [["42", "?", "sh -c ls"], ["-", "-", "thread"]]);
        assert_eq!(select("COMMAND\nsh\n", &BTreeSet::new()), None);
        assert!(renames_pid("ppid=PID") && !renames_pid("pid=PID") && !renames_pid("--sort=comm"));
    }
}
