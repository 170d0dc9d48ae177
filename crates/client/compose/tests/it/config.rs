//! The output of `stack config`, compared with that of Docker's client 28.2.2 for the same files.

/// Checks the output for files in `data/config`.
macro_rules! assert_config {
    ($expected:literal, $($file:literal),+) => {{
        let files = [$(($file, include_str!(concat!("../data/config/", $file)))),+];
        let project = crate::common::project(&files, &[$($file),+]).unwrap_or_else(|e| panic!("{e}"));
        let (printed, expected) = (project.yaml(), include_str!(concat!("../data/config/", $expected)));
        let different = printed.lines().zip(expected.lines()).position(|(a, b)| a != b);
        let line = different.unwrap_or(printed.lines().count().min(expected.lines().count()));
        assert!(
            printed == expected,
            "line {}:\n{:?}\n{:?}\n{printed}",
            line + 1,
            printed.lines().nth(line),
            expected.lines().nth(line)
        );
    }};
}

#[test]
fn keys_and_units_match_docker() {
    assert_config!("all-keys.out.yml", "all-keys.yml");
}

#[test]
fn default_values_are_omitted_like_in_docker() {
    assert_config!("defaults.out.yml", "defaults.yml");
}

#[test]
fn strings_are_quoted_like_in_docker() {
    assert_config!("scalars.out.yml", "scalars.yml");
}

#[test]
fn merged_lists_match_docker() {
    assert_config!("merge.out.yml", "merge-base.yml", "merge-override.yml");
}
