//! Keeps two forms of code that are hard to read from becoming more frequent.

/// A form, with its permitted number in the workspace. Lower the number whenever a change removes some.
struct Form {
    name: &'static str,
    instead: &'static str,
    is_in: fn(&str) -> bool,
    max: usize,
}

const FORMS: [Form; 2] = [
    Form { name: "`let` of a tuple of values", instead: "one `let` for each value", is_in: is_tuple_let, max: 1456 },
    Form { name: "`filter` that ignores its argument", instead: "`if`", is_in: |line| line.contains(".filter(|_|"), max: 170 },
];

fn is_tuple_let(line: &str) -> bool {
    line.trim_start().starts_with("let (") && line.contains(") = (")
}

/// Returns a finding for each form that is too frequent. `sources` has the path and the text of each Rust file.
pub(super) fn check(sources: &[(String, String)]) -> Vec<String> {
    let finding = |Form { name, instead, is_in, max }: Form| {
        let count = sources.iter().flat_map(|(_, text)| text.lines()).filter(|line| is_in(line)).count();
        (count > max).then(|| format!("{count} lines have a {name}, the maximum is {max}: in new code, write {instead}"))
    };
    FORMS.into_iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_more_than_the_maximum_is_reported() {
        let findings = |line: &str, more: usize| check(&[(String::new(), line.repeat(FORMS[0].max + more))]).len();
        assert_eq!([0, 1].map(|more| findings("    let (a, b) = (1, 2);\n", more)), [0, 1]);
        assert_eq!(findings("    let (a, b) = pair();\n", 1), 0);
    }
}
