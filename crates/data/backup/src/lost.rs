//! The files that a damaged backup lacks.

/// Max number of paths that are remembered. They end up in one message, and a backup may have millions.
const MAX_PATHS: usize = 1000;

/// The files of a backup that cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "a restore with losses has failed"]
pub struct Losses {
    /// Number of files with a lost block.
    pub count: u64,
    /// The first of their paths.
    pub paths: Vec<String>,
    /// A part of the file list is lost. The files in it are neither counted nor named.
    pub is_list_damaged: bool,
    /// The first damage that was found, with the name of its pack.
    pub cause: String,
}

impl Losses {
    pub(crate) fn of_list() -> Self {
        Self { is_list_damaged: true, ..Self::default() }
    }

    pub(crate) fn add(&mut self, path: &[u8]) {
        self.count += 1;
        if self.paths.len() < MAX_PATHS {
            // A name may contain control characters, which must not reach a terminal.
            self.paths.push(String::from_utf8_lossy(path).replace(char::is_control, "?"));
        }
    }

    /// True if all files can be restored.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0 && !self.is_list_damaged
    }

    /// Describes the losses with at most `max` paths.
    #[must_use]
    pub fn describe(&self, max: usize) -> String {
        let mut parts = Vec::new();
        if !self.cause.is_empty() {
            parts.push(self.cause.clone());
        }
        if self.count > 0 {
            let named = &self.paths[..self.paths.len().min(max)];
            let names = match self.count - named.len() as u64 {
                _ if named.is_empty() => String::new(),
                0 => format!(": {}", named.join(", ")),
                more => format!(": {} and {more} more", named.join(", ")),
            };
            parts.push(format!("{} {} lost{names}", self.count, if self.count == 1 { "file is" } else { "files are" }));
        }
        if self.is_list_damaged {
            parts.push("the list of files is damaged, so files are lost whose names are unknown".to_owned());
        }
        parts.join("; ")
    }
}
