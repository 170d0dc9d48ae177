//! Questions about paths that lose their files.

use super::*;

fn with(mounts: &[Mount]) -> ServiceSpec {
    let mut spec = spec("db", "1");
    spec.task.container.mounts = mounts.to_vec();
    spec.task.container.labels.insert(COMPOSE_LABEL.to_owned(), "true".to_owned());
    spec
}

fn bind(source: &str, target: &str) -> Mount {
    Mount { kind: MountKind::Bind, ..volume(source, target) }
}

fn read_only(mount: Mount) -> Mount {
    Mount { read_only: true, ..mount }
}

#[test]
fn path_that_no_longer_leads_to_its_data_is_a_question() {
    let (data, directory) = (|| volume("data", "/d"), || bind("/srv/a", "/d"));
    let memory = || Mount { kind: MountKind::Tmpfs, ..volume("", "/d") };
    // The mounts before and after, and the path with its old and new files.
    for (before, after, [target, old, new]) in [
        (data(), vec![], ["/d", "data", ""]),
        (data(), vec![memory()], ["/d", "data", ""]),
        (data(), vec![volume("data", "/e")], ["/d", "data", ""]),
        (data(), vec![Mount { subpath: "a".to_owned(), ..data() }], ["/d", "data", "data/a"]),
        (data(), vec![data(), volume("logs", "/d/logs")], ["/d/logs", "data/logs", "logs"]),
        (volume("data", "/d/pg"), vec![data()], ["/d/pg", "data", "data/pg"]),
        (directory(), vec![], ["/d", "/srv/a", ""]),
        (directory(), vec![memory()], ["/d", "/srv/a", ""]),
        (directory(), vec![bind("/srv/b", "/d")], ["/d", "/srv/a", "/srv/b"]),
        (directory(), vec![Mount { kind: MountKind::Image, ..volume("copy", "/d") }], ["/d", "/srv/a", "copy"]),
    ] {
        let expected = Question::OtherFiles { target: target.to_owned(), old: old.to_owned(), new: new.to_owned() };
        assert_eq!(questions::of(&with(&[before]), &with(&after)), [expected], "{after:?}");
    }
}

#[test]
fn mounts_without_data_and_other_ways_to_the_same_files_are_no_question() {
    let (data, directory) = (|| volume("data", "/d"), || bind("/srv/a", "/d"));
    for (before, after) in [
        (vec![read_only(data()), volume("", "/cache"), bind("/var/run/docker.sock", "/s")], vec![]),
        (vec![directory(), bind("/srv/a/logs", "/d/logs")], vec![bind("/srv/a/", "/d/")]),
        (vec![data()], vec![data(), read_only(bind("/srv/a.conf", "/d/a.conf")), volume("other", "/data")]),
    ] {
        assert_eq!(questions::of(&with(&before), &with(&after)), [], "{after:?}");
    }
}

#[test]
fn volume_that_becomes_read_only_is_a_question() {
    let count =
        |old: Mount, new: Mount| read_only_volumes(&deploy(&store_with(&[with(&[old])]), files(&[with(&[new])]))).count();
    let data = || volume("data", "/d");
    assert_eq!(count(data(), read_only(data())), 1);
    assert_eq!([count(data(), data()), count(read_only(data()), read_only(data())), count(read_only(data()), data())], [0; 3]);
}
