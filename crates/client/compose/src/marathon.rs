//! Converts applications, groups and pods of Marathon, and jobs of Chronos, to a Compose file for `skep up`.
//!
//! `input` records which values were read, and reports all others as losses. So a field that no module here knows cannot vanish unnoticed.
//! The result passes through the loader before it is returned.

mod app;
mod chronos;
mod container;
mod health;
mod input;
mod json;
mod placement;
mod pod;
mod ports;
mod service;
#[cfg(test)]
mod tests;
mod tree;
mod volumes;

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use self::input::Reading;
pub use self::input::Remark;
use self::service::Service;
use self::tree::{Kind, Tree};
use crate::report::SourcePosition;
use crate::{FileErrors, FileReader, LoadOptions, Stack, emit, interpolate, limits, load_as_compose};

/// A converted file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conversion {
    /// The Compose file.
    pub yaml: String,
    /// The settings that have no effect there, or another one, sorted by path.
    pub losses: Vec<Remark>,
}

/// Converts the content of a file.
///
/// # Errors
/// Returns the invalid values, and the constraints without which tasks would run on the wrong nodes.
pub fn convert(bytes: &[u8]) -> Result<Conversion, Vec<Remark>> {
    let root = json::parse(bytes).map_err(|error| vec![error])?;
    let reading = Reading::default();
    let file = compose_file(&Tree::read(&reading.root(&root)));
    let losses = reading.finish(&root)?;
    let mut node = json::to_yaml(&file, &SourcePosition { file: "".into(), line: 1, column: 1 });
    interpolate::escape(&mut node);
    let yaml = emit::without_version(&node);
    match load(&yaml) {
        Ok(_) => Ok(Conversion { yaml, losses }),
        Err(errors) => {
            Err(errors.list.iter().map(|e| Remark::new("", &format!("the result would be invalid: {}", e.text))).collect())
        }
    }
}

fn compose_file(tree: &Tree<'_>) -> Value {
    let mut file = json!({"name": tree.stack});
    let prefix = tree.stack.as_ref().map(|stack| format!("{stack}_")).unwrap_or_default();
    let mut bytes = 0;
    let mut host = ports::HostPorts::default();
    for unit in &tree.units {
        let mut main = Service::new(&unit.name, &prefix);
        for other in tree.dependencies(unit) {
            main.keys["depends_on"][other] = json!({"condition": "service_healthy"});
        }
        let services = match unit.kind {
            Kind::App => vec![app::convert(&unit.field, main, &mut host)],
            Kind::Pod => pod::convert(&unit.field, main, &mut host),
            Kind::Job => vec![chronos::convert(&unit.field, main, tree)],
        };
        for service in services {
            bytes += service.keys.to_string().len();
            if bytes > limits::FILE_BYTES {
                unit.field.error("the result is too large for one Compose file: convert each group alone");
                return file;
            }
            if file["services"].get(&service.name).is_some() {
                unit.field.error(&format!("two services would have the name {}: rename one of them", service.name));
            }
            for (section, name, definition) in service.objects {
                file[section][name] = definition;
            }
            file["services"][service.name] = service.keys;
        }
    }
    file
}

/// A Compose file that refers to no other files.
struct Text<'a>(&'a str);

impl FileReader for Text<'_> {
    fn read(&self, _: &Path, _: usize) -> Result<Option<Vec<u8>>, String> {
        Ok(Some(self.0.into()))
    }
}

/// Loads a file as `skep up` does.
fn load(yaml: &str) -> Result<Stack, FileErrors> {
    let files = vec!["compose.yml".to_owned()];
    let options = LoadOptions { files, directory: "/".into(), environment: BTreeMap::new(), dotenv: None, interpolate: true };
    let mut project = load_as_compose(&options, &Text(yaml))?;
    let name = project.name().unwrap_or("stack").to_owned();
    project.adapt(&name)?;
    project.stack(&name, &Text(yaml))
}
