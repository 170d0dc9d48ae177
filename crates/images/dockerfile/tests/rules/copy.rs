//! `COPY` and `ADD`.

use skep_dockerfile::{CopySource, FileSource, Mode};

use super::{error, history, last_copy, plan};

fn target(text: &str) -> String {
    last_copy(&plan(&format!("FROM a\nWORKDIR /w\nCOPY {text}\n"))).target.clone()
}

#[test]
fn targets_are_absolute_and_keep_their_slash() {
    for (text, expected) in [
        ("a /x", "/x"),
        ("a /x/", "/x/"),
        ("a x", "/w/x"),
        ("a .", "/w/"),
        ("a ./", "/w/"),
        ("a ..", "/"),
        ("a ~", "/w/~"),
        ("a /", "/"),
        ("a /x/.", "/x/"),
    ] {
        assert_eq!(target(text), expected, "{text}");
    }
}

#[test]
fn the_history_shows_owner_and_mode() {
    let graph = plan("FROM a\nCOPY --chown=1:2 --chmod=755 --link a b /x/\nADD --unpack=false a.tar c\n");
    assert_eq!(history(&graph), ["COPY --chown=1:2 --chmod=755 a b /x/ # buildkit", "ADD a.tar c # buildkit"]);
    assert!(!last_copy(&graph).unpack);
}

#[test]
fn modes_and_patterns_are_checked_early() {
    let graph = plan("FROM a\nCOPY --chmod=u+x --exclude=**/*.md --exclude=b --parents ./x/./y*/z /\n");
    let copy = last_copy(&graph);
    assert_eq!((copy.mode.clone(), copy.excluded.len(), copy.parents), (Some(Mode::parse("u+x").expect("valid")), 2, true));
    assert!(error("FROM a\nCOPY --chmod=9 a b\n").starts_with("invalid chmod parameter: '9'"));
    assert_eq!(error("FROM a\nCOPY a[ b\n"), "syntax error in pattern");
    assert!(error("FROM a\nCOPY --exclude=[ a b\n").starts_with("syntax error in pattern"));
}

#[test]
fn heredocs_become_files() {
    let graph = plan("FROM a\nENV V=1\nCOPY <<a <<'b' x /d/\n$V \"q\" \\$V\na\n$V\nb\n");
    let [CopySource::Inline { name, data }, CopySource::Inline { data: raw, .. }, CopySource::Files { .. }] =
        &last_copy(&graph).sources[..]
    else {
        panic!("{:?}", last_copy(&graph))
    };
    assert_eq!((name.as_str(), &data[..], &raw[..]), ("a", &b"1 \"q\" $V\n"[..], &b"$V\n"[..]));
    assert_eq!(history(&graph)[1], "COPY <<a <<b x /d/ # buildkit");
}

#[test]
fn add_downloads_files_and_repositories() {
    let graph = plan("FROM a\nADD --checksum=sha256:1 https://x/y /z\nADD --keep-git-dir=true https://x/y.git#main:dir /z\n");
    let sources: Vec<&CopySource> = graph.steps.iter().filter_map(super::as_copy).map(|copy| &copy.sources[0]).collect();
    assert!(
        matches!(sources[0], CopySource::Url { checksum, keep_git_dir: false, unpack: false, .. } if checksum == "sha256:1")
    );
    assert!(matches!(sources[1], CopySource::Url { keep_git_dir: true, .. }));
    assert_eq!(error("FROM a\nCOPY https://x/y /\n"), "source can't be a URL for COPY");
    assert_eq!(error("FROM a\nCOPY git@x:y /\n"), "source can't be a git ref for COPY");
    assert_eq!(error("FROM a\nADD --checksum=x a /\n"), "checksum requires HTTP(S) or Git sources");
    assert_eq!(error("FROM a\nADD --checksum=x https://x https://y /\n"), "checksum can't be specified for multiple sources");
    assert!(["git://x/y", "ssh://git@x/y", "git@x:y", "http://x/y.git?z"].into_iter().all(skep_dockerfile::is_git));
    assert!(!["https://x/y", "a@b/c", "x.git", "github.com/x/y"].into_iter().any(skep_dockerfile::is_git));
}

#[test]
fn sources_come_from_the_context_stages_or_images() {
    let graph =
        plan("FROM a AS b\nRUN x\nFROM scratch\nCOPY a /\nCOPY --from=b a /\nCOPY --from=0 a /\nCOPY --from=img:1 a /\n");
    let from: Vec<FileSource> = graph
        .steps
        .iter()
        .filter_map(super::as_copy)
        .map(|copy| match &copy.sources[0] {
            CopySource::Files { from, .. } => from.clone(),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(from[..3], [FileSource::Context(String::new()), FileSource::Step(1), FileSource::Step(1)]);
    let FileSource::Step(image) = from[3] else { panic!("{from:?}") };
    assert_eq!(graph.steps[image].name, "FROM docker.io/library/img:1");
}
