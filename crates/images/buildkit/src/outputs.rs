//! Reads the outputs of a build.

use skep_build::{BuildResultUse, FileSink, Push};
use tonic::Status;

use crate::failure::unsupported;
use crate::message::{ExporterMessage, SolveRequest};

/// Options of images that change nothing: the image is always stored and unpacked in this daemon.
const SILENT: [&str; 4] = ["load", "unpack", "store", "prefer-image-digest"];
/// Options of images that only other image stores can apply. Docker also accepts them without an effect.
const IGNORED: [&str; 11] = [
    "buildinfo",
    "buildinfo-attrs",
    "compression",
    "compression-level",
    "dangling-name-prefix",
    "force-compression",
    "oci-artifact",
    "oci-mediatypes",
    "prefer-nondist-layers",
    "registry.insecure",
    "rewrite-timestamp",
];

/// The outputs of a build, and warnings about options without an effect.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Outputs {
    pub(crate) outputs: Vec<BuildResultUse>,
    pub(crate) warnings: Vec<String>,
}

/// Returns the outputs that a client requests.
pub(crate) fn read(request: &SolveRequest) -> Result<Outputs, Status> {
    // Old clients know a single exporter.
    let old = [ExporterMessage { kind: request.exporter.clone(), attrs: request.exporter_attrs.clone() }];
    let exporters = if request.exporters.is_empty() { &old[..] } else { &request.exporters };
    let mut out = Outputs::default();
    for exporter in exporters.iter().filter(|exporter| !exporter.kind.is_empty()) {
        let output = out.output(exporter)?;
        out.outputs.push(output);
    }
    Ok(out)
}

impl Outputs {
    fn output(&mut self, exporter: &ExporterMessage) -> Result<BuildResultUse, Status> {
        let rejected = |key: &str, value: &str| Err(unsupported(format_args!("the output option {key}={value}")));
        let sink = match exporter.kind.as_str() {
            "moby" | "image" | "oci" | "docker" => None,
            "local" => Some(FileSink::Directory),
            "tar" => Some(FileSink::Archive),
            other => return Err(unsupported(format_args!("the output type {other}"))),
        };
        if let Some(sink) = sink {
            return match exporter.attrs.iter().find(|(key, _)| *key != "dest") {
                Some((key, value)) => rejected(key, value),
                None => Ok(BuildResultUse::Files(sink)),
            };
        }
        let is_archive = matches!(exporter.kind.as_str(), "oci" | "docker");
        let is_on = |key: &str| exporter.attrs.get(key).is_some_and(|value| !matches!(value.as_str(), "false" | "0"));
        let mut names = Vec::new();
        for (key, value) in &exporter.attrs {
            let is_annotation = key.starts_with("annotation");
            match key.as_str() {
                "name" => names = value.split(',').filter(|n| !n.is_empty()).map(str::to_owned).collect(),
                // A directory instead of an archive.
                "tar" if is_archive && !is_on(key) => return rejected(key, value),
                "tar" | "dest" | "oci-mediatypes" if is_archive => {}
                "push" | "push-by-digest" | "name-canonical" if !is_archive => {}
                key if SILENT.contains(&key) => {}
                _ if matches!(value.as_str(), "false" | "0") => {}
                key if is_annotation || IGNORED.contains(&key) => {
                    let why = if is_annotation {
                        "images of this daemon have no annotations"
                    } else {
                        "the daemon stores the image itself"
                    };
                    self.warnings.push(format!("OutputOption: {key}={value} has no effect: {why}"));
                }
                _ => return rejected(key, value),
            }
        }
        let push = match (is_on("push"), is_on("push-by-digest")) {
            (false, _) => Push::No,
            (true, _) if names.is_empty() => return Err(crate::failure::rejected("tag is needed when pushing to registry")),
            (true, false) => Push::Tags,
            (true, true) => Push::Digest,
        };
        Ok(if is_archive { BuildResultUse::Archive { names } } else { BuildResultUse::Image { names, push } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exporter(kind: &str, attrs: &[(&str, &str)]) -> ExporterMessage {
        let attrs = attrs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        ExporterMessage { kind: kind.to_owned(), attrs }
    }

    fn of(exporters: &[ExporterMessage]) -> Result<Outputs, String> {
        let request = SolveRequest { exporters: exporters.to_vec(), ..SolveRequest::default() };
        read(&request).map_err(|e| e.message().to_owned())
    }

    #[test]
    fn outputs_are_images_files_or_nothing() {
        let image = exporter("moby", &[("name", "a:1,b:2"), ("push", "true"), ("unpack", "false")]);
        let image = of(&[image, exporter("tar", &[]), exporter("local", &[("dest", "x")])]).unwrap();
        let names = vec!["a:1".to_owned(), "b:2".to_owned()];
        assert_eq!(
            image.outputs,
            [
                BuildResultUse::Image { names, push: Push::Tags },
                BuildResultUse::Files(FileSink::Archive),
                BuildResultUse::Files(FileSink::Directory)
            ]
        );
        assert_eq!((image.warnings, of(&[]).unwrap()), (Vec::new(), Outputs::default()));
        let old = SolveRequest { exporter: "tar".to_owned(), ..SolveRequest::default() };
        assert_eq!(read(&old).unwrap().outputs, [BuildResultUse::Files(FileSink::Archive)]);
    }

    #[test]
    fn push_by_digest_needs_a_repository() {
        let attrs = [("push", "true"), ("push-by-digest", "true"), ("name-canonical", "true"), ("name", "a.test/app")];
        let output = BuildResultUse::Image { names: vec!["a.test/app".to_owned()], push: Push::Digest };
        assert_eq!(of(&[exporter("moby", &attrs)]), Ok(Outputs { outputs: vec![output], warnings: Vec::new() }));
        assert!(of(&[exporter("moby", &attrs[..3])]).unwrap_err().contains("tag is needed"));
    }

    #[test]
    fn options_without_an_effect_are_warnings() {
        let attrs =
            [("compression", "zstd"), ("oci-mediatypes", "true"), ("annotation.a", "b"), ("force-compression", "false")];
        let warnings = of(&[exporter("moby", &attrs)]).unwrap().warnings;
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        assert!(warnings[1].contains("compression=zstd has no effect"));
    }

    #[test]
    fn other_options_are_rejected_by_name() {
        assert_eq!(
            of(&[exporter("moby", &[("novelty", "1")])]),
            Err("the output option novelty=1 is not supported by Skep".to_owned())
        );
        assert!(of(&[exporter("tar", &[("compression", "zstd")])]).unwrap_err().contains("compression=zstd"));
        assert!(of(&[exporter("oci", &[("tar", "false")])]).unwrap_err().contains("tar=false"));
        assert!(of(&[exporter("novelty", &[])]).unwrap_err().contains("the output type novelty"));
    }
}
