//! The cookie that leads a client to the same task again. It contains the ID of the task, so every entry understands it.

use hyper::HeaderMap;
use hyper::header::{COOKIE, HeaderValue};
use skep_types::TaskId;

/// Name of the cookie.
const NAME: &str = "skep-task";

/// Returns the tasks in the cookies of a request. Services with different paths of the same host name have a cookie each.
pub(crate) fn wanted(headers: &HeaderMap) -> Vec<TaskId> {
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok()).flat_map(|all| all.split(';'));
    cookies.filter_map(|cookie| cookie.trim().strip_prefix(NAME)?.strip_prefix('=')?.parse().ok()).collect()
}

/// Returns the cookie for a task of the service with this path.
pub(crate) fn cookie(task: TaskId, path: &str, is_secure: bool) -> Option<HeaderValue> {
    // A semicolon would end the path.
    let path = if path.contains(';') { "/" } else { path };
    let secure = if is_secure { "; Secure" } else { "" };
    HeaderValue::try_from(format!("{NAME}={task}; Path={path}; HttpOnly{secure}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cookies_name_their_tasks() {
        let (one, two) = (TaskId(1), TaskId(2));
        let set = cookie(one, "/api", true).unwrap();
        assert_eq!(set, format!("skep-task={one}; Path=/api; HttpOnly; Secure"));
        assert_eq!(cookie(one, "/a;b", false).unwrap(), format!("skep-task={one}; Path=/; HttpOnly"));
        let mut headers = HeaderMap::new();
        for text in [format!("a=b; skep-task={two};skep-task={one}"), "skep-task=x; skep-tasks=y; skep-task".to_owned()] {
            headers.append(COOKIE, text.parse().unwrap());
        }
        assert_eq!(wanted(&headers), [two, one]);
    }
}
