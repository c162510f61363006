//! Finds etcd's programs in container images, from the host.

const CONTAINERD_LAYERS: &str = "/io.containerd.snapshotter.v1.overlayfs/snapshots/";
const CRI_O_LAYERS: &str = "/overlay/";

/// The directories in which the container runtimes keep their images, as words of the shell.
#[derive(Debug, PartialEq, Eq)]
pub struct ImageRoots {
    pub containerd: String,
    pub cri_o: String,
}

impl ImageRoots {
    /// The defaults, except for the root that has this program. `quote` makes a word of a path.
    pub fn around(program: &str, quote: impl Fn(&str) -> String) -> Self {
        let mut roots = Self {
            containerd: "/var/lib/containerd".to_owned(),
            cri_o: "/var/lib/containers/storage".to_owned(),
        };
        if let Some((root, _)) = program.rsplit_once(CONTAINERD_LAYERS) {
            roots.containerd = quote(root);
        } else if let Some((root, _)) = program.rsplit_once(CRI_O_LAYERS) {
            roots.cri_o = quote(root);
        }
        roots
    }

    /// Defines the shell function `image_tool NAME VERSION`. It prints the path of a program in the
    /// layers that containerd or CRI-O have unpacked: that version, else the same minor version, else
    /// nothing. Layers don't say which image they belong to, so it asks each program. Without a
    /// version, it prints the one that was pulled last.
    ///
    /// Plans contain this text, so a change makes saved plans stale.
    pub fn image_tool(&self) -> String {
        self.function("")
    }

    /// The same function for commands that only read. Any image on the host may have a script with
    /// the program's name, so it skips what the shell function `is_binary` rejects.
    pub fn image_tool_without_scripts(&self) -> String {
        self.function("      is_binary \"$path\" || continue\n")
    }

    /// `filter` has the first lines of the loop over the paths.
    fn function(&self, filter: &str) -> String {
        let Self { containerd, cri_o } = self;
        format!(
            r#"image_tool() {{
  case $1 in etcd) ask=--version ;; *) ask=version ;; esac
  ls -tc -- {containerd}{CONTAINERD_LAYERS}*/fs/usr/local/bin/"$1" \
    {cri_o}{CRI_O_LAYERS}*/diff/usr/local/bin/"$1" 2>/dev/null | {{
    best=
    while IFS= read -r path; do
{filter}      [ -n "$2" ] || {{ best=$path; break; }}
      case $(ETCDCTL_API=3 "$path" "$ask" 2>/dev/null </dev/null | head -n 1) in
        *" $2") best=$path; break ;;
        *" ${{2%.*}}."*) best=${{best:-$path}} ;;
      esac
    done
    printf '%s' "$best"
  }}
}}
"#
        )
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn finds_the_program_of_a_version() {
        let root = tempfile::tempdir().unwrap();
        let layers = "containerd/io.containerd.snapshotter.v1.overlayfs/snapshots";
        let path_of = |version| {
            format!("{}/{layers}/{version}/fs/usr/local/bin/etcdutl", root.path().display())
        };
        for version in ["3.5.3", "3.5.36", "3.6.17"] {
            let path = path_of(version);
            std::fs::create_dir_all(path.trim_end_matches("etcdutl")).unwrap();
            let program = format!("#!/bin/sh\necho 'etcdutl version: {version}'\n");
            std::fs::write(&path, program).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let function = ImageRoots::around(&path_of("3.5.3"), str::to_owned).image_tool();
        let find = |arguments: &str| {
            let mut shell = std::process::Command::new("sh");
            let output = shell.arg("-c").arg(format!("{function}image_tool {arguments}")).output();
            String::from_utf8(output.unwrap().stdout).unwrap()
        };
        assert_eq!(find("etcdutl 3.5.3"), path_of("3.5.3"));
        assert_eq!(find("etcdutl 3.5.36"), path_of("3.5.36"));
        assert_eq!(find("etcdutl 3.6.4"), path_of("3.6.17"));
        assert_eq!(find("etcdutl 3.7.4"), "");
        assert_eq!(find("etcdctl 3.5.36"), "");
        assert_ne!(find("etcdutl ''"), "");

        let function =
            ImageRoots::around(&path_of("3.5.3"), str::to_owned).image_tool_without_scripts();
        let script = format!("is_binary() {{ false; }}\n{function}image_tool etcdutl 3.5.3");
        let output = std::process::Command::new("sh").args(["-c", &script]).output();
        assert_eq!(output.unwrap().stdout, b"");
    }
}
