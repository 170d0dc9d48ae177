//! The processor architectures for which Skep is packaged, with their names in each tool.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Command;

/// A processor architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    /// Architecture of this machine.
    pub(crate) const HOST: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Parses the name that Debian or the kernel uses, or the target of Rust.
    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let is_named = |known: &Self| [known.debian(), known.kernel(), known.target()].contains(&name);
        let found = [Self::Amd64, Self::Arm64].into_iter().find(is_named);
        found.ok_or_else(|| format!("unsupported architecture {name:?}: use x86_64 (amd64) or aarch64 (arm64)"))
    }

    /// Reads the architecture of a program from its ELF header.
    pub(crate) fn of(binary: &Path) -> Result<Self, String> {
        let fail = |cause: String| format!("read the architecture of {}: {cause}", binary.display());
        let mut header = [0; 20];
        File::open(binary).and_then(|mut file| file.read_exact(&mut header)).map_err(|e| fail(e.to_string()))?;
        match header {
            [0x7f, b'E', b'L', b'F', .., 62, 0] => Ok(Self::Amd64),
            [0x7f, b'E', b'L', b'F', .., 183, 0] => Ok(Self::Arm64),
            _ => Err(fail("not a program for x86-64 or arm64: name a binary of Skep".to_owned())),
        }
    }

    /// Returns the name in Debian packages and in images.
    pub(crate) fn debian(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the name that `uname -m` prints. QEMU and the GNU tools use it, too.
    pub(crate) fn kernel(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Returns the target of Rust.
    pub(crate) fn target(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64-unknown-linux-gnu",
            Self::Arm64 => "aarch64-unknown-linux-gnu",
        }
    }

    /// Returns a command that runs a program of this architecture, in an emulator if this machine has another one.
    pub(crate) fn command(self, binary: &Path) -> Command {
        if self == Self::HOST {
            return Command::new(binary);
        }
        let mut command = Command::new(format!("qemu-{}", self.kernel()));
        // Dynamically linked programs find the C library of the cross compiler there.
        command.args(["-L", &format!("/usr/{}-linux-gnu", self.kernel())]).arg(binary);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_debian_the_kernel_and_rust_are_accepted() {
        for name in ["arm64", "aarch64", "aarch64-unknown-linux-gnu"] {
            assert_eq!(Architecture::parse(name), Ok(Architecture::Arm64));
        }
        assert_eq!(Architecture::parse("x86_64"), Ok(Architecture::Amd64));
        assert!(Architecture::parse("armhf").unwrap_err().contains("aarch64"));
    }

    #[test]
    fn architecture_is_read_from_programs_only() {
        assert_eq!(Architecture::of(&std::env::current_exe().unwrap()), Ok(Architecture::HOST));
        let text = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        assert!(Architecture::of(&text).unwrap_err().contains("not a program"));
    }
}
