//! Finds etcd's programs in container images, from the host.

/// Defines the shell function `image_tool NAME VERSION`. It prints the path of a program in the
/// layers that containerd or CRI-O have unpacked: that version, else the same minor version, else
/// nothing. Layers don't say which image they belong to, so it asks each program. Without a version,
/// it prints the one that was pulled last.
pub const IMAGE_TOOL: &str = r#"image_tool() {
  case $1 in etcd) ask=--version ;; *) ask=version ;; esac
  ls -tc -- /var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs/usr/local/bin/"$1" \
    /var/lib/containers/storage/overlay/*/diff/usr/local/bin/"$1" 2>/dev/null | {
    best=
    while IFS= read -r path; do
      [ -n "$2" ] || { best=$path; break; }
      case $(ETCDCTL_API=3 "$path" "$ask" 2>/dev/null </dev/null | head -n 1) in
        *" $2") best=$path; break ;;
        *" ${2%.*}."*) best=${best:-$path} ;;
      esac
    done
    printf '%s' "$best"
  }
}
"#;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn finds_the_program_of_a_version() {
        let root = tempfile::tempdir().unwrap();
        let layers = "containerd/io.containerd.snapshotter.v1.overlayfs/snapshots";
        let path_of = |version| {
            format!(
                "{}/{layers}/{version}/fs/usr/local/bin/etcdutl",
                root.path().display()
            )
        };
        for version in ["3.5.3", "3.5.36", "3.6.17"] {
            let path = path_of(version);
            std::fs::create_dir_all(path.trim_end_matches("etcdutl")).unwrap();
            let program = format!("#!/bin/sh\necho 'etcdutl version: {version}'\n");
            std::fs::write(&path, program).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let function = IMAGE_TOOL.replace("/var/lib", root.path().to_str().unwrap());
        let find = |arguments: &str| {
            let mut shell = std::process::Command::new("sh");
            let output = shell
                .arg("-c")
                .arg(format!("{function}image_tool {arguments}"))
                .output();
            String::from_utf8(output.unwrap().stdout).unwrap()
        };
        assert_eq!(find("etcdutl 3.5.3"), path_of("3.5.3"));
        assert_eq!(find("etcdutl 3.5.36"), path_of("3.5.36"));
        assert_eq!(find("etcdutl 3.6.4"), path_of("3.6.17"));
        assert_eq!(find("etcdutl 3.7.4"), "");
        assert_eq!(find("etcdctl 3.5.36"), "");
        assert_ne!(find("etcdutl ''"), "");
    }
}
