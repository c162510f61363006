//! Notices a file system that should be mounted on the control node, but isn't. A backup would land
//! on the local disk instead, and the next mount would hide it.
//!
//! Only the deepest mount at or above the directory has to be mounted, so a share at `/mnt/share`
//! works without the disk for `/mnt`. A mount with `noauto` only counts if the directory is missing
//! or empty.

use std::cmp::Reverse;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::error::BackupError;

/// Where administrators define or enable mount units.
const UNIT_DIRS: [&str; 2] = ["etc/systemd/system", "run/systemd/system"];

/// A mount point, as fstab or a unit defines it.
struct ExpectedMount {
    point: PathBuf,
    source: PathBuf,
    is_mounted_at_boot: bool,
}

/// Creates a directory with its parents, unless it belongs on a file system that isn't mounted.
///
/// # Errors
/// See [`check_mounted`]. Also if the directory can't be created.
pub fn create_dir(dir: &Path) -> Result<(), BackupError> {
    check_mounted(dir)?;
    fs::create_dir_all(dir).map_err(|source| BackupError::file("create", dir, source))
}

/// # Errors
/// If fstab or a mount unit has a mount point at or above the directory, and nothing is mounted there
/// or further down on the way to the directory.
pub fn check_mounted(dir: &Path) -> Result<(), BackupError> {
    match missing_mount(dir, expected_mounts(Path::new("/")), is_mounted) {
        Some(ExpectedMount { point, source, .. }) => {
            Err(BackupError::NotMounted { dir: dir.to_owned(), point, defined_in: source })
        }
        None => Ok(()),
    }
}

fn missing_mount(
    dir: &Path,
    expected: Vec<ExpectedMount>,
    is_mounted: impl Fn(&Path) -> bool,
) -> Option<ExpectedMount> {
    let real = resolve(dir);
    // Whoever keeps files below a mount point that is only used now and then has chosen this disk.
    let is_in_use = || fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some());
    // Only the deepest mount decides where a file lands.
    let deepest = real.ancestors().find(|above| is_mounted(above))?;
    let is_missing = |point: &Path| point.starts_with(deepest) && !is_mounted(point);
    let missing = expected.into_iter().filter(|mount| {
        // Resolving the mount points of other shares would hang if one of their servers is down.
        let is_above = real.starts_with(&mount.point) || dir.starts_with(&mount.point);
        let is_above = is_above || real.starts_with(resolve_parent(&mount.point));
        is_above && is_missing(&resolve(&mount.point)) && (mount.is_mounted_at_boot || !is_in_use())
    });
    missing.min_by_key(|mount| Reverse(mount.point.components().count()))
}

/// Follows the links in the part of a path that exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real = path.ancestors().find_map(|above| {
        let rest = path.strip_prefix(above).ok()?.components();
        Some(above.canonicalize().ok()?.components().chain(rest).collect())
    });
    real.unwrap_or(path)
}

fn resolve_parent(path: &Path) -> PathBuf {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => resolve(parent).join(name),
        _ => path.to_owned(),
    }
}

fn is_mounted(point: &Path) -> bool {
    let Some(parent) = point.parent() else {
        return true;
    };
    // Only this list shows a bind mount from the same disk. macOS has neither.
    let listed = read(Path::new("/proc/self/mounts"));
    let mut points = listed.lines().filter_map(|line| line.split(' ').nth(1));
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    points.any(|found| unescape(found) == point)
        || device(point).is_some_and(|own| Some(own) != device(parent))
}

fn expected_mounts(root: &Path) -> Vec<ExpectedMount> {
    let fstab = root.join("etc/fstab");
    let text = read(&fstab);
    let mut all: Vec<_> = text.lines().filter_map(|line| from_fstab(line, &fstab)).collect();
    for dir in UNIT_DIRS {
        for path in entries(&root.join(dir)) {
            if has_extension(&path, ["wants", "requires"]) {
                all.extend(entries(&path).filter_map(|unit| from_unit(unit, true)));
            } else {
                all.extend(from_unit(path, false));
            }
        }
    }
    all
}

fn from_fstab(line: &str, source: &Path) -> Option<ExpectedMount> {
    let mut fields = line.split_whitespace();
    let device = fields.next()?;
    let point = fields.next()?;
    let kind = fields.next();
    let options = fields.next().unwrap_or_default();
    let has = |name| options.split(',').any(|option| option == name);
    // Nobody expects a backup to stay in memory.
    if device.starts_with('#') || !point.starts_with('/') || kind == Some("tmpfs") {
        return None;
    }
    Some(ExpectedMount {
        point: unescape(point),
        source: source.to_owned(),
        is_mounted_at_boot: !has("noauto") || has("x-systemd.automount"),
    })
}

fn from_unit(path: PathBuf, is_enabled: bool) -> Option<ExpectedMount> {
    if !has_extension(&path, ["mount", "automount"]) {
        return None;
    }
    let text = read(&path);
    let value = |name: &str| {
        let mut settings = text.lines().rev().filter_map(|line| line.split_once('='));
        settings.find_map(|(key, value)| (key.trim() == name).then_some(value.trim()))
    };
    if value("Type") == Some("tmpfs") {
        return None;
    }
    Some(ExpectedMount {
        point: value("Where").filter(|point| point.starts_with('/'))?.into(),
        source: path,
        is_mounted_at_boot: is_enabled,
    })
}

/// fstab and the kernel write these characters in octal.
fn unescape(field: &str) -> PathBuf {
    let text = field.replace("\\040", " ").replace("\\011", "\t");
    text.replace("\\134", "\\").into()
}

fn has_extension(path: &Path, wanted: [&str; 2]) -> bool {
    path.extension().is_some_and(|found| wanted.iter().any(|one| found == *one))
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// Empty if the file is missing.
fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_what_fstab_and_units_expect() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        let write = |name: &str, text: &str| {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), text.replace('@', root.to_str().unwrap())).unwrap();
        };
        write(
            "etc/fstab",
            "UUID=1 / ext4 defaults 0 1\n#a:/b @/old nfs\n/swap none swap sw\nfiles:/x @/share/ nfs nofail\n\
             //files/x @/my\\040share cifs\n/dev/sdb @/usb auto noauto\ntmpfs @/memory tmpfs\n/dev/sdc @/alias/disk xfs",
        );
        write("etc/systemd/system/a.mount", "[Mount]\nWhere=@/manual\n");
        write("etc/systemd/system/b.target.wants/b.automount", "[Automount]\nWhere = @/auto\n");
        for used in ["share/used", "usb/used", "manual/used", "auto/used", "real/used"] {
            write(&format!("{used}/a.db"), "");
        }
        std::os::unix::fs::symlink("share", root.join("link")).unwrap();
        std::os::unix::fs::symlink("real", root.join("alias")).unwrap();

        for (dir, expected) in [
            ("share", Some("share")),
            ("share/used", Some("share")),
            ("link/new/dir", Some("share")),
            ("my share/new", Some("my share")),
            ("real/disk/new", Some("alias/disk")),
            ("usb/new", Some("usb")),
            ("manual/new", Some("manual")),
            ("auto/used", Some("auto")),
            ("usb/used", None),
            ("manual/used", None),
            ("shared", None),
            ("old", None),
            ("memory", None),
        ] {
            let found = missing_mount(&root.join(dir), expected_mounts(&root), is_mounted);
            let expected = expected.map(|point| root.join(point));
            assert_eq!(found.map(|mount| mount.point), expected, "{dir}");
        }
    }

    #[test]
    fn only_the_deepest_mount_counts() {
        for (mounted, expected) in [
            ("/", Some("/disk/share")),
            ("/disk", Some("/disk/share")),
            ("/disk/other", Some("/disk/share")),
            ("/disk/share", None),
            ("/disk/share/unlisted", None),
        ] {
            let listed = ["/dev/sdb /disk auto nofail", "files:/x /disk/share nfs"];
            let listed = listed.map(|line| from_fstab(line, Path::new("fstab")).unwrap());
            let is_mounted = |path: &Path| [mounted, "/"].map(Path::new).contains(&path);
            let dir = Path::new("/disk/share/unlisted/new");
            let found = missing_mount(dir, listed.into(), is_mounted).map(|mount| mount.point);
            assert_eq!(found, expected.map(PathBuf::from), "{mounted}");
        }
    }

    #[test]
    fn a_mounted_file_system_is_not_missing() {
        let mount = from_fstab("dev /dev devtmpfs defaults", Path::new("fstab"));
        assert!(missing_mount(Path::new("/dev/new"), vec![mount.unwrap()], is_mounted).is_none());
    }
}
