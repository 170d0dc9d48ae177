//! Requests pages of WordPress and Gitea in turns: once with journals for their files and databases, and once on the plain disk.

use std::path::Path;
use std::time::Instant;

use skep_e2e::testbed::Testbed;
use skep_testkit::images::{self, gitea, wordpress};

use super::{await_sync, print, skep};

const CURL: &str = "curl -sSf -u keeper:smoke-and-honey";
const BLOG: &str =
    "weblog_title=Apiary&user_name=keeper&admin_password=honey&admin_password2=honey&admin_email=keeper@example.org";
const REPOSITORY: &str = r#"{"name": "hive", "auto_init": true, "readme": "Default"}"#;

/// The image of each service, its directory and its options. `@` is the number of copies.
const SERVICES: [(&str, &str, &str); 4] = [
    ("mysql", "/var/lib/mysql", "-e MYSQL_ROOT_PASSWORD=honey -e MYSQL_DATABASE=wordpress"),
    ("postgres", "/var/lib/postgresql/data", "-e POSTGRES_USER=git"),
    ("wordpress", "/var/www/html", "-p 808@:80 -e WORDPRESS_DB_HOST=mysql@ -e WORDPRESS_DB_PASSWORD=honey"),
    (
        "gitea",
        "/data",
        "-p 300@:3000 --hostname smoke-and-honey -e GITEA__database__PASSWD__FILE=/etc/hostname -e GITEA__database__DB_TYPE=postgres \
         -e GITEA__database__HOST=postgres@ -e GITEA__database__NAME=git -e GITEA__database__USER=git",
    ),
];

pub(super) fn compare(bin: &Path, count: u64) -> bool {
    let gitea = skep_e2e::from_conda("gitea").and_then(|program| gitea::gitea(&program));
    let bed = Testbed::swarm_with_defaults(3, 1);
    let host = bed.address("worker1");
    skep(&bed, "network create -d overlay inner");
    skep(&bed, "node update --availability pause worker2");
    for ((name, dir, options), image) in
        SERVICES.iter().zip([wordpress::mysql(), gitea::postgres(bin), wordpress::wordpress(), gitea])
    {
        bed.load(images::archive(&image.unwrap_or_else(|| panic!("needs {name}")), &format!("{name}:latest")));
        let place = format!("--constraint node.role==worker --network inner --mount src={name}@,dst={dir}");
        let line =
            format!("service create -d --no-resolve-image --name {name}@ -l skep.volume.copies=@ {place} {options} {name}");
        ["1", "2"].into_iter().for_each(|copies| drop(skep(&bed, &line.replace('@', copies))));
    }
    for copies in [1, 2] {
        bed.await_text("manager", &format!("{CURL} -d '{BLOG}' '{host}:808{copies}/wp-admin/install.php?step=2'"), "Success");
        let create = format!("{CURL} --json '{REPOSITORY}' {host}:300{copies}/api/v1/user/repos");
        bed.await_text("manager", &create, "keeper/hive");
    }
    skep(&bed, "node update --availability active worker2");
    for (name, ..) in SERVICES {
        await_sync(&bed, &format!("{name}2"));
    }
    println!("| Each minute | With a journal | Plain disk (ratio) |\n|---|---|---|");
    for (what, url, text) in
        [("Posts of WordPress", "808@/?p=1", "Hello world"), ("Repositories of Gitea", "300@/keeper/hive?p=1", "README")]
    {
        let rate = |copies: &str| {
            let began = Instant::now();
            let pages = bed.sh("manager", &format!("curl -sSfL '{host}:{}&n=[1-{count}]'", url.replace('@', copies))).ok();
            assert!(pages.contains(text), "{pages}");
            60.0 * count as f64 / began.elapsed().as_secs_f64()
        };
        print(what, [&|| rate("2"), &|| rate("1")]);
    }
    true
}
