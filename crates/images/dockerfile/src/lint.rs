//! Rules for Dockerfiles that build, but may not do what their author wants (`docker build --check`).

use std::collections::BTreeSet;

use crate::fault::{Fault, Warning};

/// A rule, with Docker's name and description.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LintRule {
    name: &'static str,
    description: &'static str,
    /// End of the address of the page that explains the rule.
    page: &'static str,
    /// Used only if the Dockerfile enables it.
    is_experimental: bool,
}

const fn rule(name: &'static str, page: &'static str, description: &'static str) -> LintRule {
    LintRule { name, description, page, is_experimental: false }
}

pub(crate) const STAGE_NAME_CASING: LintRule = rule("StageNameCasing", "stage-name-casing", "Stage names should be lowercase");
pub(crate) const FROM_AS_CASING: LintRule =
    rule("FromAsCasing", "from-as-casing", "The 'as' keyword should match the case of the 'from' keyword");
pub(crate) const NO_EMPTY_CONTINUATION: LintRule =
    rule("NoEmptyContinuation", "no-empty-continuation", "Empty continuation lines will become errors in a future release");
pub(crate) const CONSISTENT_INSTRUCTION_CASING: LintRule = rule(
    "ConsistentInstructionCasing",
    "consistent-instruction-casing",
    "All commands within the Dockerfile should use the same casing (either upper or lower)",
);
pub(crate) const DUPLICATE_STAGE_NAME: LintRule =
    rule("DuplicateStageName", "duplicate-stage-name", "Stage names should be unique");
pub(crate) const RESERVED_STAGE_NAME: LintRule =
    rule("ReservedStageName", "reserved-stage-name", "Reserved words should not be used as stage names");
pub(crate) const JSON_ARGS_RECOMMENDED: LintRule = rule(
    "JSONArgsRecommended",
    "json-args-recommended",
    "JSON arguments recommended for ENTRYPOINT/CMD to prevent unintended behavior related to OS signals",
);
pub(crate) const MAINTAINER_DEPRECATED: LintRule = rule(
    "MaintainerDeprecated",
    "maintainer-deprecated",
    "The MAINTAINER instruction is deprecated, use a label instead to define an image author",
);
pub(crate) const UNDEFINED_ARG_IN_FROM: LintRule =
    rule("UndefinedArgInFrom", "undefined-arg-in-from", "FROM command must use declared ARGs");
pub(crate) const WORKDIR_RELATIVE_PATH: LintRule = rule(
    "WorkdirRelativePath",
    "workdir-relative-path",
    "Relative workdir without an absolute workdir declared within the build can have unexpected results if the base image changes",
);
pub(crate) const UNDEFINED_VAR: LintRule =
    rule("UndefinedVar", "undefined-var", "Variables should be defined before their use");
pub(crate) const MULTIPLE_INSTRUCTIONS: LintRule = rule(
    "MultipleInstructionsDisallowed",
    "multiple-instructions-disallowed",
    "Multiple instructions of the same type should not be used in the same stage",
);
pub(crate) const LEGACY_KEY_VALUE: LintRule = rule(
    "LegacyKeyValueFormat",
    "legacy-key-value-format",
    "Legacy key/value format with whitespace separator should not be used",
);
pub(crate) const INVALID_BASE_PLATFORM: LintRule =
    rule("InvalidBaseImagePlatform", "", "Base image platform does not match expected target platform");
pub(crate) const REDUNDANT_TARGET_PLATFORM: LintRule = rule(
    "RedundantTargetPlatform",
    "redundant-target-platform",
    "Setting platform to predefined $TARGETPLATFORM in FROM is redundant as this is the default behavior",
);
pub(crate) const SECRETS_IN_ARG_OR_ENV: LintRule =
    rule("SecretsUsedInArgOrEnv", "secrets-used-in-arg-or-env", "Sensitive data should not be used in the ARG or ENV commands");
pub(crate) const INVALID_DEFAULT_ARG: LintRule = rule(
    "InvalidDefaultArgInFrom",
    "invalid-default-arg-in-from",
    "Default value for global ARG results in an empty or invalid base image name",
);
pub(crate) const CONSTANT_PLATFORM: LintRule = rule(
    "FromPlatformFlagConstDisallowed",
    "from-platform-flag-const-disallowed",
    "FROM --platform flag should not use a constant value",
);
pub(crate) const EXPOSE_PROTO_CASING: LintRule =
    rule("ExposeProtoCasing", "expose-proto-casing", "Protocol in EXPOSE instruction should be lowercase");
pub(crate) const EXPOSE_INVALID_FORMAT: LintRule = rule(
    "ExposeInvalidFormat",
    "expose-invalid-format",
    "IP address and host-port mapping should not be used in EXPOSE instruction. This will become an error in a future release",
);
pub(crate) const COPY_IGNORED_FILE: LintRule = LintRule {
    is_experimental: true,
    ..rule("CopyIgnoredFile", "copy-ignored-file", "Attempting to Copy file that is excluded by .dockerignore")
};
pub(crate) const INVALID_DEFINITION: LintRule = LintRule {
    is_experimental: true,
    ..rule(
        "InvalidDefinitionDescription",
        "invalid-definition-description",
        "Comment for build stage or argument should follow the format: `# <arg/stage name> <description>`. If this is not \
         intended to be a description comment, add an empty line or comment between the instruction and the comment.",
    )
};

/// A choice of rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct RuleChoice {
    all: bool,
    names: BTreeSet<String>,
}

impl RuleChoice {
    fn read(text: &str) -> Self {
        let names = text.split(',').map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect();
        Self { all: text.trim() == "all", names }
    }

    fn has(&self, rule: &LintRule) -> bool {
        self.all || self.names.contains(rule.name)
    }
}

/// Settings as in `# check=skip=JSONArgsRecommended;error=true`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LintSettings {
    skipped: RuleChoice,
    experimental: RuleChoice,
    /// A finding makes the build fail.
    fails: bool,
}

impl LintSettings {
    pub(crate) fn read(text: &str) -> Result<Self, Fault> {
        let mut out = Self::default();
        for part in text.split(';').filter(|part| !part.trim().is_empty()) {
            let invalid = || Fault::new(format!("invalid check option {part:?}"));
            let (key, value) = part.split_once('=').ok_or_else(invalid)?;
            match (key.trim(), value.trim()) {
                ("skip", rules) => out.skipped = RuleChoice::read(rules),
                ("experimental", rules) => out.experimental = RuleChoice::read(rules),
                ("error", "true" | "1") => out.fails = true,
                ("error", "false" | "0") => out.fails = false,
                _ => return Err(invalid()),
            }
        }
        Ok(out)
    }
}

/// Collects the findings.
#[derive(Debug, Default)]
pub(crate) struct Lint {
    settings: LintSettings,
    findings: Vec<Warning>,
}

impl Lint {
    pub(crate) fn new(settings: LintSettings) -> Self {
        Self { settings, findings: Vec::new() }
    }

    /// Adds a finding, unless the Dockerfile or a comment above the instruction excludes the rule.
    pub(crate) fn add(&mut self, rule: &LintRule, lines: (u32, u32), comments: &[String], message: String) {
        let local = comments.iter().filter_map(|comment| LintSettings::read(comment.strip_prefix("check=")?).ok());
        let skipped = self.settings.skipped.has(rule) || local.into_iter().any(|settings| settings.skipped.has(rule));
        if skipped || (rule.is_experimental && !self.settings.experimental.has(rule)) {
            return;
        }
        let url = if rule.page.is_empty() {
            String::new()
        } else {
            format!("https://docs.docker.com/go/dockerfile/rule/{}/", rule.page)
        };
        let found = Warning { rule: rule.name, description: rule.description, url, message, lines };
        // Stages that start from each other run the same triggers.
        if !self.findings.contains(&found) {
            self.findings.push(found);
        }
    }

    /// Returns the findings by line.
    pub(crate) fn into_findings(mut self) -> Vec<Warning> {
        self.findings.sort_by_key(|finding| finding.lines);
        self.findings
    }

    /// Returns the findings, or fails if the Dockerfile requests that (`error=true`).
    pub(crate) fn finish(self) -> Result<Vec<Warning>, Fault> {
        let fails = self.settings.fails;
        let findings = self.into_findings();
        if fails && let Some(first) = findings.first() {
            let rules: BTreeSet<&str> = findings.iter().map(|finding| finding.rule).collect();
            let rules: Vec<&str> = rules.into_iter().collect();
            return Err(Fault::new(format!("lint violation found for rules: {}", rules.join(", "))).at(first.lines));
        }
        Ok(findings)
    }
}

/// Returns true if a variable's name says that its value is secret.
pub(crate) fn is_secret(name: &str) -> bool {
    const SECRET: [&str; 10] =
        ["apikey", "auth", "credential", "credentials", "key", "password", "pword", "passwd", "secret", "token"];
    const PUBLIC: [&str; 3] = ["public", "file", "version"];
    let lower = name.to_ascii_lowercase();
    let has = |words: &[&str]| lower.split('_').any(|part| words.contains(&part));
    has(&SECRET) && !has(&PUBLIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(settings: &str, comments: &[&str], rule: &LintRule) -> usize {
        let mut lint = Lint::new(LintSettings::read(settings).expect("valid"));
        let comments: Vec<String> = comments.iter().map(|c| (*c).to_owned()).collect();
        lint.add(rule, (1, 1), &comments, "x".to_owned());
        lint.finish().expect("no failure").len()
    }

    #[test]
    fn rules_can_be_skipped() {
        assert_eq!(found("", &[], &UNDEFINED_VAR), 1);
        assert_eq!(found("skip=UndefinedVar, StageNameCasing;error=true", &[], &UNDEFINED_VAR), 0);
        assert_eq!(found("skip=all", &[], &UNDEFINED_VAR), 0);
        assert_eq!(found("", &["check=skip=UndefinedVar"], &UNDEFINED_VAR), 0);
        assert_eq!(found("", &[], &COPY_IGNORED_FILE), 0);
        assert_eq!(found("experimental=all", &[], &COPY_IGNORED_FILE), 1);
        assert_eq!(LintSettings::read("skop=all").expect_err("unknown").message, "invalid check option \"skop=all\"");
    }

    #[test]
    fn findings_can_stop_the_build() {
        let mut lint = Lint::new(LintSettings::read("error=true").expect("valid"));
        lint.add(&UNDEFINED_VAR, (3, 3), &[], "x".to_owned());
        lint.add(&STAGE_NAME_CASING, (1, 1), &[], "y".to_owned());
        let fault = lint.finish().expect_err("fails");
        assert_eq!(fault.message, "lint violation found for rules: StageNameCasing, UndefinedVar");
        assert_eq!(fault.lines, Some((1, 1)));
    }

    #[test]
    fn names_of_secrets_are_recognised() {
        assert!(["API_KEY", "github_token", "AUTH", "DB_PASSWORD_X"].into_iter().all(is_secret));
        assert!(!["PUBLIC_KEY", "TOKEN_FILE", "KEYBOARD", "monkey", ""].into_iter().any(is_secret));
    }
}
