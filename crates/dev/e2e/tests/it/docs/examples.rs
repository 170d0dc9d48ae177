//! The projects in `examples`, which `skep up` deploys as they are.

/// The directory of the projects.
pub(crate) const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples");
/// The images of `wordpress` and `gitea`.
pub(crate) const APPLICATION_IMAGES: [&str; 4] = ["wordpress:6", "mariadb:10.11", "gitea/gitea:1.25", "postgres:15"];

mod long {
    use skep_e2e::{testbed, that, wait};
    use skep_testkit::skip;

    use super::*;
    use crate::docs::mirror;
    use crate::docs::servers::Testbed;
    use crate::hosts::ok;

    const HOST: &str = "node1";
    /// Each project with one of its pages, and a text on it.
    const PAGES: [(&str, &str, &str); 4] = [
        ("counter", "8082", "Visits today: "),
        ("gitea", "3000", "Gitea"),
        ("shop", "8080", "hello"),
        ("wordpress", "8081/wp-admin/install.php", "Install WordPress"),
    ];

    #[test]
    fn each_example_deploys_unchanged_and_answers() {
        if let Some(why) = skep_e2e::missing() {
            return skip(why);
        }
        let w = &mut Testbed::new("examples", 1);
        let images = [&APPLICATION_IMAGES[..], &["nginx:1.27", "redis:7", "busybox:1.37"]].concat();
        if mirror::start(w, &images).is_none() {
            return skip("needs Gitea of conda-forge, WordPress, MariaDB, PostgreSQL, nginx, redis and docker-registry");
        }
        ok(w, HOST, &format!("{} install && skep swarm init", testbed::binary().display()));
        let projects = ok(w, HOST, &format!("cp -r '{DIRECTORY}' /srv && cd /srv/examples && basename --multiple */"));
        assert_eq!(projects.split_whitespace().collect::<Vec<_>>(), PAGES.map(|(project, ..)| project));
        for (project, page, text) in PAGES {
            ok(w, HOST, &format!("(cd {project} && skep up)"));
            wait(project, || {
                let (code, output) = w.run(HOST, &format!("curl --silent --show-error --fail --max-time 30 localhost:{page}"));
                that(code == 0 && output.contains(text), output)
            });
        }
        let runs = ok(w, HOST, "skep service update --force counter_reset > /dev/null && skep service runs counter_reset");
        assert!(runs.contains("succeeded"), "{runs}");
        assert_eq!(ok(w, HOST, "curl --silent --fail localhost:8082").trim(), "Visits today: 1");
    }
}
