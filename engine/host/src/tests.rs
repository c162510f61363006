/// `mv` continues after a file that it can't rename.
#[test]
fn reports_each_of_several_renamed_files() {
    let dir = tempfile::tempdir().unwrap();
    let aside = dir.path().join(".runbook-r1-h1.d");
    let state = dir.path().join("state");
    std::fs::create_dir(&aside).unwrap();
    std::fs::create_dir_all(state.join("runs/r1")).unwrap();
    let mut script =
        [super::PRELUDE, include_str!("order/action.sh"), super::action::FILES].concat();
    script.push_str(&format!(
        "N=n RUN=r1 HOST=h1 S={0} D={0}\nmv() {{ shift 4; for f do case $f in */two) ;; *) command mv \"$f\" {1} ;; esac; done; return 1; }}\n",
        state.display(),
        dir.path().display()
    ));
    for (at, name) in ["one", "two", "three"].iter().enumerate() {
        std::fs::write(aside.join(name), name).unwrap();
        script.push_str(&format!("f{at}() {{ \"$1\" {}/{name}; }}\n", dir.path().display()));
    }
    std::fs::write(state.join("files"), "0 new\n1 new\n2 new\n").unwrap();
    script.push_str(
        "sync() { :; }\n( trap 'rc=$?; [ \"$rc\" = 0 ] || ended \"$rc\"' EXIT; rename_files 0 1 2; exit 0 )\n",
    );
    let output = std::process::Command::new("/bin/sh").args(["-c", &script]).output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let heads: Vec<&str> = output.lines().filter_map(|l| l.strip_prefix("n ")).collect();
    assert_eq!(heads, ["end 0 10", "end 2 10", "end 1 3", "reason 1 1"], "{output}");
    assert!(dir.path().join("three").exists() && !dir.path().join("two").exists());
}

#[test]
fn sends_only_what_has_changed_and_everything_without_cmp() {
    let dir = tempfile::tempdir().unwrap();
    let old: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
    std::fs::write(dir.path().join("old"), &old).unwrap();
    for (size, has_cmp) in [(900_000, true), (1_000_000, true), (1_001_000, true), (900_000, false)]
    {
        let mut new = old.clone();
        new.resize(size, 9);
        for at in [0, 500_000, 500_001, size - 1] {
            new[at] ^= 1;
        }
        std::fs::write(dir.path().join("new"), &new).unwrap();
        let missing = if has_cmp { "" } else { "cmp() { return 127; }\n" };
        let call = "N=n\nsend_changes old new\n";
        let script = [super::PRELUDE, include_str!("disk/disk.sh"), missing, call].concat();
        let output =
            std::process::Command::new("/bin/sh").args(["-c", &script]).current_dir(&dir).output();
        let output = output.unwrap().stdout;
        let mut rest = output.as_slice();
        let mut patched = old.clone();
        patched.resize(size, 0);
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let line = std::str::from_utf8(&rest[..end]).unwrap();
            rest = &rest[end + 1..];
            if let ["n", "changed", length, at] = line.split(' ').collect::<Vec<_>>()[..] {
                let length: usize = length.parse().unwrap();
                let at: usize = at.parse().unwrap();
                patched[at..at + length].copy_from_slice(&rest[..length]);
                rest = &rest[length..];
            }
        }
        assert!(patched == new, "{size}");
        assert_eq!(output.len() < 60_000, has_cmp, "{size}");
    }
}

/// Runs the commands in `dir`, after the prelude, and returns what they print.
fn output_in(dir: &tempfile::TempDir, commands: &str) -> String {
    let script = [super::PRELUDE, commands].concat();
    let output =
        std::process::Command::new("/bin/sh").args(["-c", &script]).current_dir(dir).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn reading_several_files_at_once_takes_no_script_for_a_binary() {
    let dir = tempfile::tempdir().unwrap();
    let files = r"
        printf '\177ELF' | tee a 'b *' >'c
script'
        printf '#!/bin/sh' >script; printf '\177E' >short; printf LF >rest; : >empty; mkfifo pipe
        chmod +x ./*";
    output_in(&dir, files);
    let noted = ["a script", "short rest a", "empty a", "pipe a", "a 'c\nscript'", "'b *' a", ""];
    for noted in noted {
        let commands = format!(
            "note_binaries {noted}\nfor file in a 'b *' script short rest empty pipe; do ! is_binary \"$file\" || echo \"$file\"; done"
        );
        assert_eq!(output_in(&dir, &commands), "a\nb *\n", "{noted}");
    }
    let without_head = "note_binaries 'b *' a\nhead() { :; }\nis_binary a && echo noted";
    assert_eq!(output_in(&dir, without_head), "noted\n");
}

#[cfg(target_os = "linux")]
#[test]
fn a_pair_that_is_loaded_with_a_ca_is_blamed_for_its_own_fault() {
    let dir = tempfile::tempdir().unwrap();
    // Like etcd, it gets the certificate, the key and the CA as descriptors.
    let etcd = r#"#!/bin/sh
        case $* in --version) echo 'etcd Version: 3.5.16' && exit ;; *-ca-file*) ca=/proc/self/fd/8 ;; esac
        if grep -q bad /proc/self/fd/6 /proc/self/fd/7 $ca; then echo 'x509: bad'; else echo 'listen unix none'; fi"#;
    std::fs::write(dir.path().join("etcd"), etcd).unwrap();
    let libraries =
        [include_str!("inspect/inspect.sh"), include_str!("inspect/tls_files.sh")].concat();
    for (bad, blamed) in [
        ("server.crt", Some("server.crt")),
        ("peer.crt", Some("peer.crt")),
        ("peer.key peer-ca.crt", Some("peer.crt")),
        ("ca.crt", Some("ca.crt")),
        ("peer-ca.crt", Some("peer-ca.crt")),
        ("", None),
    ] {
        let commands = format!(
            "{libraries}
            echo good | tee server.crt server.key peer.crt peer.key ca.crt >peer-ca.crt
            for file in {bad}; do echo bad >$file; done
            cp etcd loader && chmod +x loader && exec 9<loader
            (test_loading server.crt server.key peer.crt peer.key ca.crt '' peer-ca.crt ''); echo \" $?\""
        );
        let expected = match blamed {
            Some(file) => format!("etcd can't load {file}: x509: bad 1\n"),
            None => " 0\n".to_owned(),
        };
        assert_eq!(output_in(&dir, &commands), expected, "{bad}");
    }
}
