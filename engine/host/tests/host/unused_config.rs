//! Runs `unused_config` on temporary files, with functions in place of the package managers.

use std::process::Command;

const SCRIPTS: &str = include_str!("../../src/probe/packages/package_lists.sh");
const HOST: &str = r#"
NL='
'
frame() { :; }
is_denied() { false; }
echo 'ETCD_DATA_DIR="configured"' >etcd.conf
sha256=$(sha256sum <etcd.conf) md5=$(md5sum <etcd.conf)
rpm() { printf ' %s\n' 'other 00' "etcd.conf ${sha256%% *}"; }
dpkg_query() { printf ' %s\n' "etcd.conf ${md5%% *}" 'other 00'; }
"#;

#[test]
fn reports_only_an_unchanged_file_without_data() {
    let scripts = SCRIPTS.replace("/var/lib/etcd", "usual").replace("dpkg-query", "dpkg_query");
    for (change, is_reported) in [
        ("", true),
        ("mkdir -p own configured usual/default", true),
        ("echo >>etcd.conf", false),
        ("sha256= md5=", false),
        ("rpm() { false; }; dpkg_query() { false; }", false),
        ("mkdir -p own/member", false),
        ("mkdir -p configured/member", false),
        ("mkdir -p usual/default/member", false),
        ("is_denied() { [ $1 = configured ]; }", false),
    ] {
        for manager in ["apt", "dnf"] {
            let dir = tempfile::tempdir().unwrap();
            let script = format!(
                "{scripts}{HOST}{change}\nPACKAGE_MANAGER={manager}\nunused_config etcd.conf own"
            );
            let output =
                Command::new("sh").args(["-c", &script]).current_dir(&dir).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            assert_eq!(output.stdout == b"etcd.conf", is_reported, "{manager}: {change}");
        }
    }
}
