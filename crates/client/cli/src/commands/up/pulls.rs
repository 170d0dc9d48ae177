//! The images that registries have moved on from. Stacks keep them, because a new version of a database converts its files.

use serde_json::Value;
use skep_compose::{PullPolicy, Stack};
use skep_types::reference::{Reference, is_same_image};

use super::mounts::mounts;
use super::start::DeployedServices;
use super::{paths, program, text};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::stack::image::has_newer;
use crate::commands::stack::request::Lookups;
use crate::options::filter;

/// Returns a line of the plan for each service that keeps its image although the registry has another one.
pub(super) fn newer(app: &App, stack: &Stack, lookups: &Lookups) -> String {
    let mut lines = String::new();
    for service in stack.services.iter().filter(|service| has_newer(service, &lookups.current, &lookups.images)) {
        let command = format!("{} up --pull always {}", program(app), service.key);
        lines += &format!("{} keeps its image. The registry has a newer {}: {command}\n", service.name, service.image);
    }
    lines
}

/// Asks before a new service opens existing volumes with an image that is new to the manager. After `skep down`, the swarm no longer
/// knows which image a tag stood for, but its copies of the earlier images are still there.
pub(super) async fn questions(
    app: &App,
    stack: &Stack,
    deployed: &DeployedServices,
    lookups: &Lookups,
) -> Result<Vec<(String, String)>, Failure> {
    let mut questions = Vec::new();
    for service in stack.services.iter().filter(|one| one.pull == PullPolicy::Missing && deployed.spec(&one.name).is_none()) {
        let volumes = mounts(&service.body).filter(|mount| mount["Type"] == "volume" && mount["ReadOnly"] != true);
        let mut names: Vec<String> = volumes.map(|mount| text(&mount["Source"]).replace("{{.Task.Slot}}", "1")).collect();
        names.retain(|name| !name.is_empty() && !name.contains("{{"));
        let Ok(image) = Reference::parse(&lookups.image_of(service)) else { continue };
        if names.is_empty() || image.digest.is_none() || service.image.contains('@') {
            continue;
        }
        let path = query("/images/json", &[("filters", &filter("reference", &[&image.familiar_name()]))]);
        let Some(earlier) = earlier_images(&image, &app.client().await?.call("GET", &path, None).await?) else { continue };
        for volume in names {
            if !paths::volume_nodes(app, &volume).await?.is_empty() {
                let (name, image) = (&service.name, &service.image);
                let question = format!(
                    "{name} opens the files of {volume} with a new version of {image}, which may convert them. To keep an earlier \
                     one, write it in the file: {earlier}"
                );
                questions.push((name.clone(), question));
                break;
            }
        }
    }
    Ok(questions)
}

/// Names the images that deploys have pulled from the repository of `image`. `None` if there are none, or if the host has this one.
fn earlier_images(image: &Reference, listed: &Value) -> Option<String> {
    fn names<'a>(one: &'a Value, field: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        one[field].as_array().into_iter().flatten().map(text)
    }
    let all = listed.as_array()?;
    let pinned = Reference { tag: None, ..image.clone() }.to_string();
    let tagged = Reference { digest: None, ..image.clone() }.to_string();
    let mut known = all.iter().flat_map(|one| names(one, "RepoDigests").chain(names(one, "RepoTags")));
    if known.any(|name| is_same_image(name, &pinned)) {
        return None;
    }
    // An image with another tag is not an earlier version of this one.
    let is_earlier = |one: &&Value| names(one, "RepoTags").all(|name| is_same_image(name, &tagged));
    let earlier: Vec<&str> = all.iter().filter(is_earlier).flat_map(|one| names(one, "RepoDigests")).collect();
    (!earlier.is_empty()).then(|| earlier.join(" or "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_image_that_replaces_others_of_its_repository_is_new() {
        let [old, new] = ["1", "2"].map(|digit| format!("sha256:{}", digit.repeat(64)));
        let image = Reference::parse(&format!("db:17@{new}")).unwrap();
        let listed = |digest: &str, tags: &[&str]| json!({"RepoDigests": [format!("db@{digest}")], "RepoTags": tags});
        assert_eq!(earlier_images(&image, &json!([listed(&old, &[])])), Some(format!("db@{old}")));
        for all in [json!([]), json!([listed(&old, &[]), listed(&new, &[])]), json!([listed(&old, &["db:16"])])] {
            assert_eq!(earlier_images(&image, &all), None, "{all}");
        }
    }
}
