//! A registry with the images that the pages use. The hosts use it as their mirror of Docker Hub.

use skep_e2e::{database, testbed};
use skep_testkit::{images, program};

use super::servers::Testbed;

/// The host that runs the registry.
pub(crate) const HUB: &str = "hub";
/// Configuration of the registry.
const CONFIG: &str = "version: 0.1\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}\nhttp: {addr: ':5000'}\n";

/// Returns the name of an image in the registry. As on Docker Hub, official images are below `library`.
fn reference(tag: &str) -> String {
    let namespace = if tag.contains('/') { "" } else { "library/" };
    format!("localhost:5000/{namespace}{tag}")
}

/// Packs the distribution's own software under a name on Docker Hub. `None` if its package is missing.
fn pack(tag: &str) -> Option<Vec<u8>> {
    let image = match tag.split(':').next().unwrap_or_default() {
        "busybox" => images::busybox(),
        // The public image has its pages in this directory.
        "nginx" => images::nginx(tag).map(|image| image.link("/usr/share/nginx/html", "/var/www/html")),
        "mysql" | "mariadb" => images::wordpress::mysql(),
        "postgres" => images::gitea::postgres(&database::programs()?),
        "gitea/gitea" => images::gitea::gitea(&skep_e2e::from_conda("gitea")?),
        "wordpress" => images::wordpress::wordpress(),
        "redis" => Some(images::with_program(images::redis()?, &program("redis-cli")?)),
        other => panic!("no image for {other}"),
    };
    Some(images::archive(&image?, &reference(tag)))
}

/// Starts the registry and pushes the images. `None` if a package is missing on this machine.
pub(crate) fn start(bed: &mut Testbed, tags: &[&str]) -> Option<()> {
    program("docker-registry")?;
    let archives: Vec<Vec<u8>> = tags.iter().map(|tag| pack(tag)).collect::<Option<_>>()?;
    let skep = testbed::binary().display().to_string();
    let mut commands = vec![
        format!("cat > registry.yml <<'EOF'\n{CONFIG}EOF"),
        "docker-registry serve registry.yml > registry.log 2>&1 &".to_owned(),
        format!("{skep} daemon > /run/journal 2>&1 &"),
        format!("until {skep} ping && curl --silent --fail http://localhost:5000/v2/; do sleep 0.1; done"),
    ];
    for (tag, archive) in tags.iter().zip(archives) {
        let file = bed.dir.join(format!("{}.tar", tag.replace('/', "-")));
        std::fs::write(&file, archive).unwrap_or_else(|e| panic!("write {}: {e}", file.display()));
        commands.push(format!("{skep} load --input {} && {skep} push {}", file.display(), reference(tag)));
    }
    for command in commands {
        let (code, output) = bed.run(HUB, &command);
        assert_eq!(code, 0, "{command} on {HUB}: {output}");
    }
    Some(())
}
