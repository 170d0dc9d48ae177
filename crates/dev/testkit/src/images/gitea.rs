//! Images of Gitea and its database. Like the public images, they set up an empty directory at their first start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use skep_image::ImageBuilder;

use super::wordpress::bytes;
use super::{busybox, libraries, with_program};
use crate::program;

/// Runs a script as the owner of the directory `$1`.
const AS_NOBODY: &str = r#"#!/bin/sh
chown nobody "$1" && chmod 700 "$1" && exec start-stop-daemon -S -c nobody -x /bin/sh -n none -- -e /start
"#;

const POSTGRES_START: &str = r#"
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    @BIN@/initdb -A trust -E UTF8 -U "$POSTGRES_USER"
    echo "create database $POSTGRES_USER" | @BIN@/postgres --single postgres
    echo host all all all trust >> "$PGDATA/pg_hba.conf"
fi
exec @BIN@/postgres -h '*' -k /tmp
"#;

const GITEA_START: &str = r#"
export HOME=/data USER=nobody GITEA_WORK_DIR=/data
if [ ! -e /data/is-installed ]; then
    mkdir -p /data/custom/conf
    cat > /data/custom/conf/app.ini <<END
RUN_USER = nobody
[database]
DB_TYPE = $GITEA__database__DB_TYPE
HOST = $GITEA__database__HOST
NAME = $GITEA__database__NAME
USER = $GITEA__database__USER
[server]
DISABLE_SSH = true
[repository]
SCRIPT_TYPE = sh
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[log]
LEVEL = warn
END
    gitea migrate
    gitea admin user create --admin --username keeper --password "$(cat "$GITEA__database__PASSWD__FILE")" --email keeper@example.org
    touch /data/is-installed
fi
exec gitea web
"#;

fn starting(image: ImageBuilder, directory: &str, script: &str) -> ImageBuilder {
    let image = image.file("/as-nobody", AS_NOBODY, 0o755).file("/start", script, 0o644);
    image.user("root").entrypoint(&["/as-nobody", directory]).cmd(&[])
}

/// Returns an image of the PostgreSQL whose programs are in `bin`, with its data in `/var/lib/postgresql/data`. It creates
/// the user `POSTGRES_USER` and a database of that name, and checks no passwords.
#[must_use]
pub fn postgres(bin: &Path) -> Option<ImageBuilder> {
    let data = "/var/lib/postgresql/data";
    Some(starting(super::postgres(bin)?.env("PGDATA", data), data, &POSTGRES_START.replace("@BIN@", &bin.to_string_lossy())))
}

/// Like [`postgres`], with the programs of conda-forge in `bin`, which are of a newer version. It also has `psql` and `pg_dump`.
#[must_use]
pub fn postgres_of_conda(bin: &Path) -> Option<ImageBuilder> {
    let (home, data) = (bin.parent()?, "/var/lib/postgresql/data");
    let programs = ["bin/postgres", "bin/initdb", "bin/psql", "bin/pg_dump", "lib/plpgsql.so", "lib/dict_snowball.so"]
        .map(|name| home.join(name));
    let mut files = Vec::from_iter(programs.iter().flat_map(|program| libraries(program)).map(PathBuf::from));
    files.extend(programs);
    files.extend(std::fs::read_dir(home.join("share")).ok()?.flatten().map(|entry| entry.path()).filter(|path| path.is_file()));
    for directory in ["extension", "timezonesets", "tsearch_data"] {
        super::wordpress::files(&home.join("share").join(directory), &|_| true, &mut files);
    }
    let place = |path: &Path| match path.strip_prefix(home) {
        Ok(library) if library.starts_with("bin/..") => Some(Path::new("/opt/lib").join(library.file_name()?)),
        own => Some(own.map_or_else(|_| path.to_owned(), |own| Path::new("/opt").join(own))),
    };
    let places: BTreeMap<PathBuf, &PathBuf> = files.iter().filter_map(|path| Some((place(path)?, path))).collect();
    let image = places.iter().fold(busybox()?, |image, (at, path)| image.file(&at.to_string_lossy(), bytes(path), 0o755));
    let image = image.env("PGDATA", data).env("PATH", "/bin:/sbin:/usr/bin:/usr/sbin:/opt/bin").expose("5432/tcp");
    // conda compiles its install prefix into the binaries. That path can be below /root, which the unprivileged user must traverse.
    let image = starting(image.link(&home.to_string_lossy(), "/opt"), data, &POSTGRES_START.replace("@BIN@", "/opt/bin"));
    Some(image.entrypoint(&["sh", "-c", "chmod a+x /root; exec /as-nobody $PGDATA"]).cmd(&[]))
}

/// Returns an image of this program on port 3000, with its data in `/data`. It is configured by `GITEA__database__…`. The user `keeper`
/// gets the password of the database. `None` if Git or busybox is not installed.
#[must_use]
pub fn gitea(server: &Path) -> Option<ImageBuilder> {
    let git = program("git")?;
    // The program may be below a home directory, which the user of the container could not enter.
    let mut image = with_program(busybox()?, &git).file("/bin/gitea", bytes(server), 0o755);
    for library in libraries(server) {
        image = image.file(&library, bytes(Path::new(&library)), 0o755);
    }
    for name in ["git-receive-pack", "git-upload-pack"] {
        image = image.link(&format!("/bin/{name}"), &git.to_string_lossy());
    }
    Some(starting(image.link("/usr/bin/env", "/bin/env"), "/data", GITEA_START).expose("3000/tcp"))
}
