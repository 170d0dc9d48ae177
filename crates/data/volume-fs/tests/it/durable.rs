//! Each way to make data durable, against a standby that answers late.

use std::io::Read;
use std::process::{Child, Command, Stdio};

use skep_testkit::{has_root, wait};
use skep_types::journal::SyncRule;

use crate::pair::Pair;

const CALLS: [&str; 17] = [
    "fsync",
    "fdatasync",
    "directory",
    "attribute",
    "msync",
    "O_SYNC",
    "O_DSYNC",
    "RWF_DSYNC",
    "O_DIRECT O_DSYNC",
    "aio",
    "aio O_DSYNC",
    "aio O_DIRECT O_DSYNC",
    "aio O_DIRECT RWF_DSYNC",
    "uring",
    "uring RWF_DSYNC",
    "uring O_DIRECT O_SYNC",
    "uring O_DIRECT RWF_DSYNC",
];

/// Starts all calls, and checks that none returns until the standby counts as stalled, which takes over a second.
fn begin(pair: &Pair) -> Vec<Child> {
    let program = pair.dir.path().join("durable");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/durable.c");
    assert!(Command::new("cc").arg(source).arg("-o").arg(&program).status().unwrap().success());
    let start = |call: &str| {
        // A call that waits holds the lock of its directory.
        let dir = pair.volume.join(call);
        std::fs::create_dir(&dir).unwrap();
        let mut child = Command::new(&program).arg(call).current_dir(dir).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0; 6]).unwrap();
        child
    };
    let mut children = Vec::from(CALLS.map(start));
    wait("a stall", || pair.state(None).journal.filter(|journal| journal.is_stalled).ok_or_else(String::new));
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_waiting(&mut children);
    children
}

fn assert_waiting(children: &mut [Child]) {
    CALLS.iter().zip(children).for_each(|(call, child)| assert_eq!(child.try_wait().unwrap(), None, "{call}"));
}

fn assert_results(children: Vec<Child>, expected: i32) {
    CALLS.iter().zip(children).for_each(|(call, mut child)| assert_eq!(child.wait().unwrap().code(), Some(expected), "{call}"));
}

#[test]
fn durable_calls_return_when_the_standby_has_their_data() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    let pause = pair.pause.write().unwrap();
    let children = begin(&pair);
    drop(pause);
    assert_results(children, 0);
    pair.copy.finish().unwrap();
    for call in CALLS {
        assert!(std::fs::read(pair.dir.path().join("standby/files/v").join(call).join(call)).unwrap().starts_with(b"durable"));
    }
}

#[test]
fn durable_calls_outlast_a_crash_and_wait_for_the_decision_of_the_managers() {
    if !has_root() {
        return;
    }
    for (rule, result) in [(SyncRule::Alone, 0), (SyncRule::Fail, rustix::io::Errno::IO.raw_os_error())] {
        let pair = Pair::new(|_| {});
        let _pause = pair.pause.write().unwrap();
        let mut children = begin(&pair);
        pair.kill(&["start"]);
        wait("the next server", || pair.state(None).journal.map_or(Ok(()), |journal| Err(format!("{journal:?}"))));
        assert_waiting(&mut children);
        pair.state(Some(rule));
        assert_results(children, result);
    }
}

#[test]
fn killed_program_ends_while_the_others_keep_waiting() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    let pause = pair.pause.write().unwrap();
    let mut children = begin(&pair);
    let mut killed = children.remove(0);
    killed.kill().unwrap();
    wait("its end", || (pair.state(None), killed.try_wait().unwrap().ok_or_else(String::new)).1);
    assert_waiting(&mut children);
    drop(pause);
    assert_results(children, 0);
}
