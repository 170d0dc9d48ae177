//! The rules of `COPY` and `ADD` for sources and targets. Owners need root.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::process::Command;

use skep_archive::open_root;
use skep_host_api::reach::Root;

use super::*;

/// A context and an image, which are removed at the end of the test.
struct Trees(PathBuf);

impl Trees {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("skep-build-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        for dir in ["context/dir/sub", "image/etc", "image/there"] {
            fs::create_dir_all(path.join(dir)).expect("a directory");
        }
        let trees = Self(path);
        for file in ["a.txt", "b.txt", "c.md", "dir/inner", "dir/sub/deep.md"] {
            trees.write(&format!("context/{file}"), file);
        }
        trees.write("image/etc/passwd", "www:x:33:34::/:/bin/sh\n");
        trees
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.0.join(path), text).expect("written");
    }

    /// Returns the content of a file in the image; empty if there is none.
    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.0.join("image").join(path)).unwrap_or_default()
    }

    fn at(&self, path: &str) -> fs::Metadata {
        fs::symlink_metadata(self.0.join("image").join(path)).expect(path)
    }

    fn context(&self) -> Root {
        Root::Layer { lower: Vec::new(), upper: self.0.join("context") }
    }

    fn copy_with(&self, sources: &[FileSelection], target: &str, owner: &str, mode: &str) -> Result<(), String> {
        let work = CopyWork {
            sources: sources.iter().map(|s| (self.context(), s.clone())).collect(),
            target: target.to_owned(),
            owner: owner.to_owned(),
            mode: mode.to_owned(),
        };
        copy(&open_root(&self.0.join("image")).expect("a directory"), &work).map_err(|e| e.1)
    }

    fn copy(&self, sources: &[&str], target: &str) -> Result<(), String> {
        let sources: Vec<_> = sources.iter().map(|pattern| selection(pattern)).collect();
        self.copy_with(&sources, target, "", "")
    }

    fn fingerprint(&self, selection: FileSelection) -> Result<String, String> {
        self.fingerprints(vec![selection]).remove(0)
    }

    /// Returns a digest for each file.
    fn fingerprints(&self, selections: Vec<FileSelection>) -> Vec<Result<String, String>> {
        let root = open_root(&self.0.join("context")).expect("a directory");
        let lists: Vec<_> = selections.into_iter().map(|selection| vec![selection]).collect();
        super::fingerprints(&root, &lists).into_iter().map(|digest| digest.map_err(|(_, why)| why)).collect()
    }
}

impl Drop for Trees {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn selection(pattern: &str) -> FileSelection {
    FileSelection { pattern: pattern.to_owned(), ..FileSelection::default() }
}

#[test]
fn target_is_a_file_or_a_directory() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("target");
    trees.copy(&["a.txt"], "/new/file").expect("copied");
    trees.copy(&["a.txt"], "/new/dir/").expect("copied");
    trees.copy(&["./a.txt", "b.txt"], "/there").expect("an existing directory needs no slash");
    trees.copy(&["dir"], "/contents").expect("copied");
    for path in ["new/file", "new/dir/a.txt", "there/a.txt"] {
        assert_eq!(trees.read(path), "a.txt", "{path}");
    }
    assert_eq!((trees.read("there/b.txt"), trees.read("contents/sub/deep.md")), ("b.txt".into(), "dir/sub/deep.md".into()));
    let error = trees.copy(&["a.txt", "b.txt"], "/single").expect_err("one of them would be lost");
    assert!(error.contains("the destination must be a directory and end with a /"), "{error}");
    let error = trees.copy(&["a.txt"], "/new/dir/a.txt/x").expect_err("a file is no directory");
    assert!(error.contains("is not a directory"), "{error}");
}

#[test]
fn copies_in_a_directory_may_have_another_name() {
    let trees = Trees::new("named");
    let named = FileSelection { name: "new".to_owned(), ..selection("a.txt") };
    trees.copy_with(std::slice::from_ref(&named), "/there", "", "").expect("copied");
    trees.copy_with(&[named], "/file", "", "").expect("copied");
    assert_eq!((trees.read("there/new"), trees.read("file")), ("a.txt".into(), "a.txt".into()));
}

#[test]
fn sources_are_patterns_that_stay_in_the_context() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("source");
    trees.copy(&["*.txt", "d*/inner"], "/x/").expect("copied");
    assert_eq!(fs::read_dir(trees.0.join("image/x")).expect("made").count(), 3);
    trees.copy(&["../../dir/../a.txt"], "/up").expect("the root has no parent");
    symlink("/dir/inner", trees.0.join("context/link")).expect("linked");
    symlink("/etc/passwd", trees.0.join("context/outside")).expect("linked");
    trees.copy(&["link"], "/followed").expect("copied");
    assert_eq!((trees.read("up"), trees.read("followed")), ("a.txt".into(), "dir/inner".into()));
    for missing in ["nope", "outside", "a.txt/x"] {
        assert_eq!(trees.copy(&["a.txt", missing], "/y/"), Err(format!("\"/{missing}\": not found")));
    }
    assert_eq!(trees.copy(&["*.none", "x*"], "/y/"), Err("\"/*.none\": not found".to_owned()));
    assert!(!trees.0.join("image/y").exists(), "nothing is copied if a source is missing");
    trees.copy(&["a.txt", "yarn.lock*"], "/optional/").expect("files that are named with wildcards are optional");
    assert_eq!(trees.read("optional/a.txt"), "a.txt");
    trees.write("context/[x]", "escaped");
    trees.copy(&["\\[x]"], "/escaped").expect("copied");
    assert_eq!(trees.read("escaped"), "escaped");
}

#[test]
fn later_sources_replace_earlier_ones() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("order");
    trees.write("context/inner", "top");
    trees.copy(&["inner", "dir"], "/one/").expect("copied");
    trees.copy(&["dir", "inner"], "/two/").expect("copied");
    assert_eq!((trees.read("one/inner"), trees.read("two/inner")), ("dir/inner".into(), "top".into()));
}

#[test]
fn symlinks_in_the_target_are_followed_inside_the_image() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("links");
    symlink("/real/place", trees.0.join("image/link")).expect("linked");
    trees.copy(&["a.txt"], "/link/").expect("copied");
    trees.copy(&["b.txt"], "/link/../file").expect("copied");
    assert_eq!((trees.read("real/place/a.txt"), trees.read("real/file")), ("a.txt".into(), "b.txt".into()));
}

#[test]
fn owners_are_those_of_the_image() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("owner");
    let dir = [selection("dir")];
    trees.copy_with(&dir, "/www", "www", "u=rwX,go=").expect("copied");
    trees.copy_with(&dir, "/five", "5", "").expect("copied");
    trees.copy_with(&dir, "/both", "5:6", "").expect("copied");
    let owner = |path| (trees.at(path).uid(), trees.at(path).gid());
    assert_eq!([owner("www/inner"), owner("www"), owner("five"), owner("both/sub")], [(33, 34), (33, 34), (5, 5), (5, 6)]);
    assert_eq!((trees.at("www/inner").mode() & 0o7777, trees.at("www/sub").mode() & 0o7777), (0o600, 0o700));
    let error = trees.copy_with(&dir, "/ghost", "ghost", "").expect_err("unknown");
    assert!(error.contains("unable to find user ghost"), "{error}");
    assert!(trees.copy_with(&dir, "/x", "", "rw").is_err());
}

#[test]
fn parents_and_exclusions_select_files() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("parents");
    let parents = |pattern: &str| FileSelection { parents: true, ..selection(pattern) };
    trees.copy_with(&[parents("dir/sub/deep.md")], "/all/", "", "").expect("copied");
    trees.copy_with(&[parents("dir/./**/*.md")], "/pivot/", "", "").expect("copied");
    assert_eq!((trees.read("all/dir/sub/deep.md").len(), trees.read("pivot/sub/deep.md").len()), (15, 15));
    assert!(!trees.0.join("image/all/dir/inner").exists());
    assert_eq!(trees.copy_with(&[parents("dir/none")], "/x/", "", ""), Err("\"/dir/none\": not found".to_owned()));
    let excluded = |pattern: &str| FileSelection { excluded: vec!["**/*.md".to_owned()], ..selection(pattern) };
    trees.copy_with(&[excluded("dir"), excluded("[a-c].*")], "/rest/", "", "").expect("copied");
    assert!(trees.0.join("image/rest/sub").is_dir() && !trees.0.join("image/rest/sub/deep.md").exists());
    assert!(trees.0.join("image/rest/a.txt").exists() && !trees.0.join("image/rest/c.md").exists());
}

#[test]
fn archives_are_recognised_by_their_content() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("unpack");
    let (archive, dir) = (trees.0.join("context/anything"), trees.0.join("context/dir"));
    let packed = Command::new("tar").arg("-czf").arg(archive).arg("-C").arg(dir).arg("inner").status().expect("tar runs");
    assert!(packed.success());
    trees.write("context/fake.tar", "no archive");
    let unpack = |pattern: &str| FileSelection { unpack: true, ..selection(pattern) };
    trees.copy_with(&[unpack("anything"), unpack("fake.tar")], "/out/", "7", "").expect("unpacked");
    assert_eq!((trees.read("out/inner"), trees.read("out/fake.tar")), ("dir/inner".into(), "no archive".into()));
    assert_eq!(trees.at("out/inner").uid(), 7);
    trees.copy(&["anything"], "/kept").expect("copied");
    assert!(trees.at("kept").is_file());
}

#[test]
fn fingerprint_covers_only_the_selected_files() {
    let trees = Trees::new("fingerprint");
    let first = trees.fingerprint(selection("dir")).expect("there");
    assert_ne!(trees.fingerprint(selection("a.txt")), Ok(first.clone()));
    trees.write("context/a.txt", "other");
    assert_eq!(trees.fingerprint(selection("dir")), Ok(first.clone()));
    fs::set_permissions(trees.0.join("context/dir/inner"), fs::Permissions::from_mode(0o600)).expect("changed");
    assert_ne!(trees.fingerprint(selection("dir")), Ok(first));
    assert_eq!(trees.fingerprint(selection("nope")), Err("\"/nope\": not found".to_owned()));
}

#[test]
fn fingerprints_are_in_the_order_of_the_request() {
    let trees = Trees::new("fingerprints");
    let names = ["dir", "nope", "a.txt", "dir/inner"].repeat(20);
    let one_by_one: Vec<_> = names.iter().map(|name| trees.fingerprint(selection(name))).collect();
    assert_eq!(trees.fingerprints(names.iter().map(|name| selection(name)).collect()), one_by_one);
    assert!(one_by_one[0].is_ok() && one_by_one[1].is_err());
    assert!(trees.fingerprints(Vec::new()).is_empty());
}
