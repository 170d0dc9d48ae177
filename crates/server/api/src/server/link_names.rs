//! Paths with the name of a link, which the routes could not match.

use std::borrow::Cow;

use axum::http::Method;

/// Escapes slashes in the name of a container. Links give containers names such as `web/db`.
pub(crate) fn escape_name<'a>(method: &Method, path: &'a str) -> Cow<'a, str> {
    let Some(rest) = path.strip_prefix("/containers/") else { return path.into() };
    let end = match rest.strip_suffix("/attach/ws") {
        _ if *method == Method::DELETE => rest.len(),
        Some(name) => name.len(),
        None => rest.rfind('/').unwrap_or(0),
    };
    let (name, call) = rest.split_at(end);
    if !name.contains('/') || name.contains("/checkpoints/") {
        return path.into();
    }
    format!("/containers/{}{call}", name.replace('/', "%2F")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_links_become_one_part_of_the_path() {
        let path = |method: Method, path: &str| escape_name(&method, path).into_owned();
        assert_eq!(path(Method::DELETE, "/containers/web/db"), "/containers/web%2Fdb");
        assert_eq!(path(Method::GET, "/containers/web/db/json"), "/containers/web%2Fdb/json");
        assert_eq!(path(Method::GET, "/containers/web/db/attach/ws"), "/containers/web%2Fdb/attach/ws");
        let same = ["/containers/json", "/containers/web/json", "/containers/web/attach/ws", "/images/a/b/json"];
        assert_eq!(same.map(|text| path(Method::GET, text)), same.map(str::to_owned));
        assert_eq!(path(Method::DELETE, "/containers/web/checkpoints/a"), "/containers/web/checkpoints/a");
    }
}
