//! Installs, upgrades and removes packages, with apt, dnf or zypper.

use runbook_model::package::PackageChange;

use super::call;
use crate::names::{BadValue, check_name, path_component};

pub(super) const PACKAGE: &str = concat!(
    include_str!("../../probe/packages/package_lists.sh"),
    include_str!("package.sh"),
    include_str!("deb.sh"),
    include_str!("rpm.sh")
);

pub(super) fn compile(name: &str, change: &PackageChange) -> Result<String, BadValue> {
    let (function, arguments) = match change {
        PackageChange::Install(packages) => ("package_install", package_words(packages)?),
        PackageChange::Upgrade { except } => {
            ("package_upgrade", vec![name.to_owned(), except.join(" ")])
        }
        PackageChange::Remove => ("package_remove", vec![check_name("package", name)?.to_owned()]),
        PackageChange::Refresh => ("update_package_lists", Vec::new()),
        PackageChange::Restore => ("package_restore", Vec::new()),
    };
    call(function, std::iter::once(path_component(name)).chain(arguments))
}

pub(super) fn install_etcd(packages: &[(String, Option<String>)]) -> Result<String, BadValue> {
    call("install_packages", package_words(packages)?)
}

/// Each package's name and version, which may be empty.
fn package_words(packages: &[(String, Option<String>)]) -> Result<Vec<String>, BadValue> {
    let mut arguments = Vec::new();
    for (package, version) in packages {
        arguments.push(check_name("package", package)?.to_owned());
        arguments.push(match version {
            Some(version) => {
                // `3.5.16*` means any build of that release.
                check_name("package version", version.trim_end_matches('*'))?;
                version.clone()
            }
            None => String::new(),
        });
    }
    Ok(arguments)
}
