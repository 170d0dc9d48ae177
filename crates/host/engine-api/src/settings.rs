//! Docker's rules for combining the settings of images and containers.

use std::collections::BTreeSet;

use skep_types::container::ContainerConfig;
use skep_types::host::ImageInfo;

/// Returns the name in an entry of the environment: `KEY=value`, or `KEY` to remove the variable.
fn variable(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(name, _)| name)
}

/// Combines the user's configuration with the image's, by Docker's rules.
#[must_use]
pub fn merge_with_image(mut config: ContainerConfig, image: &ImageInfo) -> ContainerConfig {
    let own: BTreeSet<&str> = config.env.iter().map(|entry| variable(entry)).collect();
    let from_image: Vec<String> = image.env.iter().filter(|entry| !own.contains(variable(entry))).cloned().collect();
    config.env.extend(from_image);
    if config.entrypoint.is_none() {
        // The image's CMD is only used together with the image's ENTRYPOINT.
        if config.cmd.is_empty() {
            config.cmd.clone_from(&image.cmd);
        }
        config.entrypoint = (!image.entrypoint.is_empty()).then(|| image.entrypoint.clone());
    }
    let or = |value: &mut String, other: &str| {
        if value.is_empty() {
            other.clone_into(value);
        }
    };
    or(&mut config.working_dir, &image.working_dir);
    or(&mut config.user, &image.user);
    or(&mut config.stop_signal, &image.stop_signal);
    if config.shell.is_empty() {
        config.shell.clone_from(&image.shell);
    }
    for (key, value) in &image.labels {
        config.labels.entry(key.clone()).or_insert_with(|| value.clone());
    }
    // `--no-healthcheck` and `HEALTHCHECK NONE` are kept, so that `inspect` shows them.
    config.health = match (config.health.take(), &image.health) {
        (Some(own), Some(image)) => Some(own.with_defaults(image)),
        (own, image) => own.or_else(|| image.clone()),
    };
    for (list, more) in [(&mut config.exposed_ports, &image.exposed_ports), (&mut config.volumes, &image.volumes)] {
        list.extend(more.iter().cloned());
        list.sort();
        list.dedup();
    }
    config
}

/// Combines the settings for an image with those of the container from which it is created.
#[must_use]
pub fn merge_with_container(config: ContainerConfig, container: &ContainerConfig) -> ContainerConfig {
    let ContainerConfig {
        entrypoint,
        cmd,
        env,
        working_dir,
        user,
        stop_signal,
        shell,
        labels,
        health,
        exposed_ports,
        volumes,
        ..
    } = container.clone();
    let entrypoint = entrypoint.unwrap_or_default();
    let image = ImageInfo {
        entrypoint,
        cmd,
        env,
        working_dir,
        user,
        stop_signal,
        shell,
        labels,
        health,
        exposed_ports,
        volumes,
        ..ImageInfo::default()
    };
    merge_with_image(config, &image)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entrypoint_of_user_discards_command_of_image() {
        let image = ImageInfo {
            entrypoint: vec!["/entry".to_owned()],
            cmd: vec!["serve".to_owned()],
            env: vec!["A=1".to_owned(), "B=2".to_owned()],
            ..Default::default()
        };
        let plain = merge_with_image(ContainerConfig { env: vec!["B=3".to_owned()], ..Default::default() }, &image);
        assert_eq!((plain.entrypoint, plain.cmd), (Some(vec!["/entry".to_owned()]), vec!["serve".to_owned()]));
        assert_eq!(plain.env, ["B=3", "A=1"]);
        let removed = merge_with_image(ContainerConfig { env: vec!["B".to_owned()], ..Default::default() }, &image);
        assert_eq!(removed.env, ["B", "A=1"], "a variable without a value is kept for inspect");
        let own =
            merge_with_image(ContainerConfig { entrypoint: Some(vec!["/bin/sh".to_owned()]), ..Default::default() }, &image);
        assert_eq!(own.cmd, Vec::<String>::new());
        let args = merge_with_image(ContainerConfig { cmd: vec!["x".to_owned()], ..Default::default() }, &image);
        assert_eq!((args.entrypoint, args.cmd), (Some(vec!["/entry".to_owned()]), vec!["x".to_owned()]));
    }

    #[test]
    fn image_takes_settings_of_container_unless_others_are_given() {
        let words = |list: &[&str]| list.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let container = ContainerConfig { cmd: words(&["serve"]), env: words(&["A=1"]), ..ContainerConfig::default() };
        assert_eq!(merge_with_container(ContainerConfig::default(), &container), container);
        let given = ContainerConfig { cmd: words(&["other"]), env: words(&["B=2"]), ..ContainerConfig::default() };
        let merged = merge_with_container(given, &container);
        assert_eq!((merged.cmd, merged.env), (words(&["other"]), words(&["B=2", "A=1"])));
    }
}
