//! Where the host has the files of a container.

/// One line of `mountinfo`: device, directory on the device, and mount point.
#[derive(Clone, Copy, Debug)]
struct Mount<'a> {
    device: &'a str,
    root: &'a str,
    point: &'a str,
}

fn mounts(text: &str) -> impl DoubleEndedIterator<Item = Mount<'_>> {
    text.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(2);
        let device = fields.next()?;
        let root = fields.next()?;
        let point = fields.next()?;
        Some(Mount { device, root, point })
    })
}

/// The part of a path below a directory that contains it.
fn below<'a>(path: &'a str, dir: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(dir.trim_end_matches('/'))?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// The host's path of a file in a container, from both `mountinfo`s.
pub(super) fn path_on_host(path: &str, container: &str, host: &str) -> Option<String> {
    let (inside, rest) = mounts(container)
        .filter_map(|mount| Some((mount, below(path, mount.point)?)))
        .max_by_key(|(mount, _)| mount.point.len())?;
    let on_device = format!("{}{rest}", inside.root.trim_end_matches('/'));
    // Of several mounts of the same directory, the first one.
    let (outside, rest) = mounts(host)
        .rev()
        .filter(|mount| mount.device == inside.device)
        .filter_map(|mount| Some((mount, below(&on_device, mount.root)?)))
        .max_by_key(|(mount, _)| mount.root.len())?;
    Some(format!("{}{rest}", outside.point.trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_volumes_and_files_of_the_image() {
        let host = "\
22 1 8:1 / / rw - ext4 /dev/sda1 rw
30 22 8:17 / /srv rw - ext4 /dev/sdb1 rw
31 22 8:17 /etcd /mnt/again rw - ext4 /dev/sdb1 rw
40 22 0:52 / /var/lib/docker/overlay2/a/merged rw - overlay overlay rw
";
        let container = "\
90 80 0:52 / / rw - overlay overlay rw
91 90 8:17 /volumes/etcd /etcd-data rw - ext4 /dev/sdb1 rw
92 90 8:1 /etc/pki /pki ro - ext4 /dev/sda1 rw
93 90 0:99 / /secret rw - tmpfs tmpfs rw
";
        let found = |path| path_on_host(path, container, host);
        let on_host = |path: &str| Some(path.to_owned());
        assert_eq!(found("/etcd-data"), on_host("/srv/volumes/etcd"));
        assert_eq!(found("/etcd-data/wal"), on_host("/srv/volumes/etcd/wal"));
        assert_eq!(found("/pki/ca.crt"), on_host("/etc/pki/ca.crt"));
        assert_eq!(found("/etcd-data2"), on_host("/var/lib/docker/overlay2/a/merged/etcd-data2"));
        assert_eq!(found("/secret/key"), None);
    }
}
