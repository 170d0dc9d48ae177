//! Compresses the files of the page (`dist/`), so that the binary contains them only once and in their smallest form.

use std::error::Error;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=dist");
    println!("cargo::rerun-if-changed=build.rs");
    let out = std::env::var("OUT_DIR")?;
    let mut names: Vec<String> = Vec::new();
    for entry in std::fs::read_dir("dist")? {
        let entry = entry?;
        let name = entry.file_name().into_string().map_err(|name| format!("dist/{}: not UTF-8", name.display()))?;
        if entry.file_type()?.is_file() && !name.starts_with('.') {
            names.push(name);
        }
    }
    names.sort();
    let mut table = String::from("const EMBEDDED: &[(&str, &[u8])] = &[\n");
    for name in names {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
        gzip.write_all(&std::fs::read(Path::new("dist").join(&name))?)?;
        let path = Path::new(&out).join(format!("{name}.gz"));
        std::fs::write(&path, gzip.finish()?)?;
        writeln!(table, "    ({name:?}, include_bytes!({path:?})),")?;
    }
    std::fs::write(Path::new(&out).join("files.rs"), table + "];\n")?;
    Ok(())
}
