//! Sources on other servers: Git repositories, downloads, remote Dockerfiles and bake files, private repositories, and rules about
//! sources.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;

use skep_e2e::Run;

use super::{Stock, context};

/// Time of all files on the server.
const MODIFIED: &str = "Sun, 09 Sep 2001 01:46:40 GMT";
/// Value of the secret for private repositories, and its header.
const TOKEN: &str = "opensesame";
const HEADER: &str = "basic eC1hY2Nlc3MtdG9rZW46b3BlbnNlc2FtZQ==";

/// Serves the files of a directory. Those below `private` need the token.
fn serve(address: Ipv4Addr, root: PathBuf) -> u16 {
    let listener = TcpListener::bind((address, 0)).expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    // The thread ends with the process.
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut request = vec![0; 16 << 10];
            let read = client.read(&mut request).unwrap_or_default();
            let request = String::from_utf8_lossy(&request[..read]).into_owned();
            let path = request.split(' ').nth(1).unwrap_or_default().split('?').next().unwrap_or_default();
            let is_allowed = !path.starts_with("/private") || request.contains(HEADER);
            let (status, body) = match std::fs::read(root.join(path.trim_start_matches('/'))) {
                _ if !is_allowed => ("401 Unauthorized\r\nWWW-Authenticate: Basic", Vec::new()),
                Ok(body) => ("200 OK", body),
                Err(_) => ("404 Not Found", Vec::new()),
            };
            let _ = write!(client, "HTTP/1.1 {status}\r\nLast-Modified: {MODIFIED}\r\n");
            let _ = write!(client, "Content-Length: {}\r\nConnection: close\r\n\r\n", body.len());
            let _ = client.write_all(&body);
        }
    });
    port
}

/// Creates a repository with the tag `v1` and a newer commit, as a directory for the server.
fn repository(work: &Path, site: &Path, name: &str) {
    let git = |at: &Path, args: &[&str]| {
        let mut command = Command::new("git");
        command.current_dir(at).args(["-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "init.defaultBranch=main"]);
        Run::of(command.args(args)).ok()
    };
    git(work, &["init", "--quiet"]);
    git(work, &["add", "."]);
    git(work, &["commit", "--quiet", "-m", "one"]);
    git(work, &["tag", "v1"]);
    std::fs::write(work.join("text"), "second\n").expect("written");
    git(work, &["commit", "--quiet", "-a", "-m", "two"]);
    std::fs::create_dir_all(site).expect("a directory");
    git(site, &["clone", "--quiet", "--bare", &work.display().to_string(), name]);
    git(&site.join(name), &["update-server-info"]);
}

const BAKE: &str = r#"
target "default" {
  dockerfile = "Dockerfile"
  tags = ["bake:remote"]
}
target "sub" {
  context = "sub"
  tags = ["bake:sub"]
}
"#;

/// Builds from a server that this test starts.
pub(super) fn sources(client: &Stock) {
    let files = [
        ("Dockerfile", "FROM base:1\nCOPY . /src/\nCMD cat /src/text\n"),
        ("text", "first\n"),
        ("docker-bake.hcl", BAKE),
        ("sub/Dockerfile", "FROM base:1\nCOPY text /\nCMD cat /text\n"),
        ("sub/text", "below\n"),
    ];
    let release = client.config.file_name().expect("a name").to_string_lossy().into_owned();
    let work = context(client.bed, &format!("remote-{release}"), &files);
    let site = client.bed.playground.place.data.join(format!("site-{release}"));
    repository(&work, &site, "app.git");
    repository(&context(client.bed, &format!("hidden-{release}"), &files), &site.join("private"), "app.git");
    std::fs::write(site.join("remote.Dockerfile"), "FROM base:1\nRUN echo remote > /which\nCMD cat /which\n").expect("written");
    let machine = client.bed.playground.place.machine();
    let at = format!("http://{machine}:{}", serve(machine, site));
    let run = |line: &str| client.run(&work, line);

    run(&format!("build -t git:latest {at}/app.git")).ok();
    run(&format!("build -t git:v1 --build-arg BUILDKIT_CONTEXT_KEEP_GIT_DIR=1 {at}/app.git?tag=v1")).ok();
    assert_eq!((client.output("git:latest", &[]), client.output("git:v1", &[])), ("second".to_owned(), "first".to_owned()));
    assert_eq!(client.output("git:v1", &["ls", "-d", "/src/.git"]), "/src/.git");
    assert_ne!(run(&format!("build {at}/app.git?tag=none")).code, 0);

    run(&format!("build -t remote:1 -f {at}/remote.Dockerfile .")).ok();
    assert_eq!(client.output("remote:1", &[]), "remote");
    run(&format!("buildx bake {at}/app.git default sub")).ok();
    assert_eq!((client.output("bake:remote", &[]), client.output("bake:sub", &[])), ("second".to_owned(), "below".to_owned()));

    private_repositories_need_the_secret(client, &work, &at);
    downloads_have_the_time_of_the_server(client, &at);
    policies_apply(client, &work, &at);
}

fn private_repositories_need_the_secret(client: &Stock, work: &Path, at: &str) {
    std::fs::write(work.join("token"), TOKEN).expect("written");
    let secret = "--secret id=GIT_AUTH_TOKEN,src=token";
    client.run(work, &format!("build -t private:1 {secret} {at}/private/app.git")).ok();
    assert_eq!(client.output("private:1", &[]), "second");
    let refused = client.run(work, &format!("build {at}/private/app.git"));
    assert!(refused.code != 0 && refused.err.contains("add --secret id=GIT_AUTH_TOKEN"), "{}", refused.err);
    let text = format!("FROM base:1\nADD {at}/private/app.git#v1 /added/\n");
    let here = context(client.bed, "private-add", &[("Dockerfile", &text), ("token", TOKEN)]);
    client.run(&here, &format!("build -t private:2 {secret} .")).ok();
    assert_eq!(client.output("private:2", &["cat", "/added/text"]), "first");
}

fn downloads_have_the_time_of_the_server(client: &Stock, at: &str) {
    let text = format!("FROM base:1\nADD {at}/remote.Dockerfile /file\n");
    let here = context(client.bed, "modified", &[("Dockerfile", &text)]);
    let build = || client.run(&here, "build -q --no-cache -t modified:1 .").ok();
    build();
    assert_eq!(client.output("modified:1", &["stat", "-c", "%Y", "/file"]), "1000000000");
    let layers = || client.run(&here, "inspect --format {{.RootFS.Layers}} modified:1").ok();
    let first = layers();
    build();
    assert_eq!(layers(), first, "another download is the same layer");
}

/// Rules about sources come from a file that the client names.
fn policies_apply(client: &Stock, work: &Path, at: &str) {
    let build = |rules: &str| {
        let text = format!(r#"{{"version": 1, "rules": [{rules}]}}"#);
        std::fs::write(work.join("policy.json"), text).expect("written");
        let mut command = client.command(work, &["build", "--no-cache", "-f", "sub/Dockerfile", "sub"]);
        Run::of(command.env("EXPERIMENTAL_BUILDKIT_SOURCE_POLICY", work.join("policy.json")))
    };
    let rule = |action: &str, pattern: &str| format!(r#"{{"action": "{action}", "selector": {{"identifier": "{pattern}"}}}}"#);
    let denied = build(&rule("DENY", "docker-image://docker.io/library/base:*"));
    assert!(denied.code != 0 && denied.err.contains("denied by policy"), "{}", denied.err);
    build(&rule("DENY", &format!("{at}/*"))).ok();
    // The client's own directories are sources, too.
    let denied = build(&rule("DENY", "local://dockerfile"));
    assert!(denied.code != 0 && denied.err.contains("local://dockerfile"), "{}", denied.err);
}
