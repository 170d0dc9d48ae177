//! Images of server software, built from the files of packages that are installed on this machine.

pub mod gitea;
pub mod wordpress;

use std::path::Path;
use std::process::Command;

use skep_image::ImageBuilder;

use crate::program;

/// Returns an image with the users that the software expects and a directory for temporary files.
fn base() -> ImageBuilder {
    ImageBuilder::new()
        .dir("/tmp", 0o1777)
        .file(
            "/etc/passwd",
            "root:x:0:0:root:/root:/bin/sh\nwww-data:x:33:33:www-data:/var/www:/bin/false\nmysql:x:999:999:mysql:/:/bin/false\nnobody:x:65534:65534:nobody:/:/bin/false\n",
            0o644,
        )
        .file("/etc/group", "root:x:0:\nwww-data:x:33:\nmysql:x:999:\nnogroup:x:65534:\n", 0o644)
        .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
}

/// Adds a program with its shared libraries and the dynamic loader, all under their original paths.
///
/// # Panics
/// Panics if a file cannot be read.
#[must_use]
pub fn with_program(image: ImageBuilder, program: &Path) -> ImageBuilder {
    let read = |path: &str| std::fs::read(path).unwrap_or_else(|e| panic!("pack {path}: {e}"));
    let path = program.to_string_lossy();
    let mut image = image.file(&path, read(&path), 0o755);
    for library in libraries(program) {
        image = image.file(&library, read(&library), 0o755);
    }
    image
}

/// Returns the shared libraries of a program; empty for a static one.
fn libraries(program: &Path) -> Vec<String> {
    let said = Command::new("ldd").arg(program).output().unwrap_or_else(|e| panic!("run ldd {}: {e}", program.display()));
    let text = String::from_utf8_lossy(&said.stdout);
    assert!(!text.contains("not found"), "ldd {}: {text}", program.display());
    let path = |line: &str| line.split_whitespace().find(|w| w.starts_with('/')).map(str::to_owned);
    text.lines().filter_map(path).collect()
}

/// Returns an image as an archive for `docker load` with the name `tag`.
///
/// # Panics
/// Panics if the image cannot be built.
#[must_use]
pub fn archive(image: &ImageBuilder, tag: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    image.write(tag, &mut bytes).unwrap_or_else(|e| panic!("pack image {tag}: {e}"));
    bytes
}

/// Returns an image of busybox (package `busybox-static`) with a link for each applet. It runs `sh`. `None` if the
/// package is not installed.
#[must_use]
pub fn busybox() -> Option<ImageBuilder> {
    let path = program("busybox")?;
    let listed = Command::new(&path).arg("--list").output().ok()?;
    // A dynamically linked busybox needs its libraries.
    let mut image = with_program(base(), &path).dir("/root", 0o700);
    for applet in String::from_utf8_lossy(&listed.stdout).lines().filter(|a| *a != "busybox") {
        image = image.link(&format!("/bin/{applet}"), &path.to_string_lossy());
    }
    Some(image.cmd(&["sh"]))
}

/// Returns an image of nginx (package `nginx-light`) that serves a page with the text `version` on port 80 and logs to
/// standard output. `None` if the package is not installed.
#[must_use]
pub fn nginx(version: &str) -> Option<ImageBuilder> {
    let path = program("nginx")?;
    let conf = "\
daemon off;
worker_processes 1;
user www-data;
pid /tmp/nginx.pid;
error_log stderr;
events { worker_connections 256; }
http {
    default_type text/plain;
    access_log /dev/stdout;
    server {
        listen 80 default_server;
        root /var/www/html;
        index index.html;
    }
}
";
    let image = with_program(base(), &path)
        .dir("/var/lib/nginx", 0o755)
        .dir("/var/log/nginx", 0o755)
        .dir("/run", 0o755)
        .file("/etc/nginx/nginx.conf", conf, 0o644)
        .file("/var/www/html/index.html", format!("{version}\n"), 0o644)
        .entrypoint(&[&path.to_string_lossy(), "-c", "/etc/nginx/nginx.conf"])
        .label("version", version)
        .expose("80/tcp");
    Some(image)
}

/// Returns an image of Redis (package `redis-server`) without password on port 6379, with its data in `/data`. `None`
/// if the package is not installed.
#[must_use]
pub fn redis() -> Option<ImageBuilder> {
    let path = program("redis-server")?;
    let image = with_program(base(), &path)
        .dir("/data", 0o755)
        .working_dir("/data")
        .entrypoint(&[&path.to_string_lossy(), "--protected-mode", "no", "--port", "6379", "--dir", "/data"])
        .expose("6379/tcp");
    Some(image)
}

/// Returns an image of the PostgreSQL whose programs are in `bin`. It creates the user `POSTGRES_USER` without a password, and listens
/// on port 5432. `None` if busybox is not installed.
#[must_use]
pub fn postgres(bin: &Path) -> Option<ImageBuilder> {
    let home = bin.parent()?;
    let programs = ["bin/postgres", "bin/initdb", "bin/pg_isready", "lib/plpgsql.so", "lib/dict_snowball.so"];
    let image = programs.iter().fold(busybox()?, |image, name| with_program(image, &home.join(name)));
    let mut shared = vec!["/usr/share/zoneinfo/UTC".into()];
    wordpress::files(&Path::new("/usr/share/postgresql").join(home.file_name()?), &|_| true, &mut shared);
    let image = shared.iter().fold(image, |image, path| image.file(&path.to_string_lossy(), wordpress::bytes(path), 0o644));
    let script = "initdb --no-sync -A trust -U $POSTGRES_USER && echo host all all all trust >> $PGDATA/pg_hba.conf \
                  && exec postgres -h '*' -k /tmp";
    let image = image.link("/bin/pg_isready", &bin.join("pg_isready").to_string_lossy()).env("PGDATA", "/tmp/data");
    Some(image.user("nobody").cmd(&["sh", "-c", &format!("PATH=$PATH:{}; {script}", bin.display())]).expose("5432/tcp"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Read;

    use super::*;
    use crate::skip;

    /// Returns the files of an archive.
    fn unpack(bytes: &[u8]) -> BTreeMap<String, Vec<u8>> {
        let mut archive = tar::Archive::new(bytes);
        let read = |entry: std::io::Result<tar::Entry<'_, &[u8]>>| {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            (entry.path().unwrap().to_string_lossy().into_owned(), content)
        };
        archive.entries().unwrap().map(read).collect()
    }

    /// Returns the configuration and the paths of an image with a single layer.
    fn look(bytes: &[u8]) -> (serde_json::Value, Vec<String>) {
        let files = unpack(bytes);
        let list: serde_json::Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        let config = serde_json::from_slice(&files[list[0]["Config"].as_str().unwrap()]).unwrap();
        let layer = unpack(&files[list[0]["Layers"][0].as_str().unwrap()]);
        (config, layer.into_keys().collect())
    }

    #[test]
    fn busybox_image_contains_applets() {
        let Some(image) = busybox() else { return skip("needs busybox") };
        let (config, paths) = look(&archive(&image, "busybox:test"));
        assert_eq!(config["config"]["Cmd"], serde_json::json!(["sh"]));
        for expected in ["bin/sh", "bin/sleep", "etc/passwd", "tmp/"] {
            assert!(paths.iter().any(|p| p == expected), "{expected} is not in {paths:?}");
        }
    }

    #[test]
    fn nginx_image_contains_libraries() {
        let Some(image) = nginx("v1") else { return skip("needs nginx") };
        let (config, paths) = look(&archive(&image, "nginx:test"));
        assert_eq!(config["config"]["ExposedPorts"], serde_json::json!({"80/tcp": {}}));
        assert!(paths.iter().any(|p| p.contains("libc.so")), "{paths:?}");
        assert!(paths.iter().any(|p| p == "var/www/html/index.html"));
    }

    #[test]
    fn redis_image_is_built() {
        let Some(image) = redis() else { return skip("needs redis-server") };
        let (config, _) = look(&archive(&image, "redis:test"));
        assert_eq!(config["config"]["WorkingDir"], "/data");
    }
}
