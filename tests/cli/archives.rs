//! Snapshots in directories and archives, as the usual programs write them.

use std::process::Command;

use crate::local_cluster::LocalCluster;
use crate::support::Sandbox;

/// Has the snapshots `a.db` and `b.db`, and whatever the script makes of them.
fn sandbox(script: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write_snapshot("a.db");
    let other =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/snapshots/3.5.16/deleted.db.gz");
    let prelude = r#"gzip -dc "$0" >b.db; echo hello >notes
        pack() { python3 -c "import sys, $1; sys.stdout.buffer.write($1.compress(sys.stdin.buffer.read()))"; }
        zip() { python3 -m zipfile -c "$@"; }"#;
    let made = Command::new("sh")
        .args(["-ec", &format!("{prelude}\n{script}"), other])
        .current_dir(sandbox.path())
        .env("TZ", "UTC")
        .status();
    assert!(made.unwrap().success());
    sandbox
}

fn assert_finds(sandbox: &Sandbox, path: &str, file: &str) {
    let sha256 = runbook_model::facts::sha256(&std::fs::read(sandbox.path().join(file)).unwrap());
    let verify = ["snapshot", "verify", path, "--sha256", &sha256, "--allow-missing-hash"];
    sandbox.runbook(&verify).assert_stderr(0, &[]);
}

fn assert_refuses(sandbox: &Sandbox, path: &str, words: &[&str]) {
    sandbox.runbook(&["snapshot", "verify", path]).assert_stderr(10, words);
}

#[test]
fn finds_the_only_snapshot_whatever_holds_it() {
    let sandbox = sandbox(
        "pack lzma <a.db >xz; pack bz2 <a.db >bz; pack zlib <a.db >zlib
        tar -cf tar notes a.db; tar --format=v7 -cf v7 a.db; tar --format=pax -czf tgz ./a.db notes
        pack lzma <tar >txz; zip zip notes a.db; zip inner tgz; tar -czf nested inner
        mkdir -p dir/sub data/member/snap; cp notes txz dir/sub; ln -s .. dir/loop; mkfifo dir/pipe
        head -c $(($(wc -c <a.db) - 32)) a.db >data/member/snap/db; tar -czf data.tgz data
        # k3s writes its zip files as streams, with the sizes after the content.
        zip /dev/stdout a.db | cat >k3s",
    );
    for path in [
        "xz",
        "bz",
        "zlib",
        "tar",
        "v7",
        "tgz",
        "txz",
        "zip",
        "k3s",
        "nested",
        "dir",
        "nested/inner/tgz/a.db",
    ] {
        assert_finds(&sandbox, path, "a.db");
    }
    for path in ["data", "data.tgz"] {
        assert_finds(&sandbox, path, "data/member/snap/db");
        assert_refuses(&sandbox, path, &["SHA-256"]);
    }
    sandbox.runbook(&["keys", "list", "--from", "tgz"]).assert_stderr(0, &[]);
    sandbox.runbook(&["capacity", "--snapshot", "tgz"]).assert_stderr(0, &[]);
}

#[test]
fn lists_several_snapshots_with_the_paths_that_choose_them() {
    let sandbox = sandbox(
        "touch -t 202601020304 a.db; mkdir dir; cp -p a.db b.db dir; zip zip a.db b.db; tar -czf tgz dir
        cp a.db x; tar -cf twice x; cp b.db x; tar -rf twice x",
    );
    for (path, inside) in
        [("dir", "dir"), ("zip", "zip"), ("tgz", "tgz/dir"), ("tgz/dir", "tgz/dir")]
    {
        let a = format!("{inside}/a.db");
        let b = format!("{inside}/b.db");
        assert_refuses(&sandbox, path, &[&a, &b, "revision", "2026-01-02", "03:04"]);
        assert_finds(&sandbox, &a, "a.db");
        assert_finds(&sandbox, &b, "b.db");
    }
    assert_refuses(&sandbox, "twice", &["twice/x~2"]);
    assert_finds(&sandbox, "twice/x~2", "b.db");
    assert_refuses(&sandbox, "zip/c.db", &["there is no snapshot `zip/c.db`"]);
}

#[test]
fn does_not_pass_over_a_file_that_it_cannot_read() {
    let sandbox = sandbox(
        "mkdir dir; cp a.db dir; gzip <b.db | head -c 300 >dir/new.gz; tar -cf - a.db b.db | head -c $(($(wc -c <a.db) + 12000)) >cut",
    );
    assert_refuses(&sandbox, "dir", &["dir/a.db", "cannot unpack `dir/new.gz`"]);
    assert_refuses(&sandbox, "cut", &["cut/a.db", "cut/b.db"]);
    assert_finds(&sandbox, "cut/a.db", "a.db");
}

#[test]
fn names_what_is_not_a_snapshot() {
    let sandbox = sandbox(
        r"echo '<html>' >page; printf 'SQLite format 3\0' | gzip >state; tar -czf tgz notes; mkdir empty",
    );
    for (path, words) in [
        ("page", "HTML"),
        ("state", "SQLite"),
        ("tgz", "it has only `notes`"),
        ("tgz/notes", "it is text"),
        ("empty", "it has no files"),
    ] {
        assert_refuses(&sandbox, path, &[words]);
    }
}

#[runbook_test::needs(tools)]
#[test]
fn zeros_after_the_last_frame_are_no_damage() {
    let sandbox = sandbox(
        "pad() { dd of=$1 bs=10240 conv=sync iflag=fullblock status=none; }
        tar -cz a.db | pad tgz; pack bz2 <a.db | pad bz; pack lzma <a.db | pad xz; zstd <a.db | pad zst
        { head -c 999 a.db | gzip; tail -c +1000 a.db | gzip; } | pad two; cat two notes >more",
    );
    for path in ["tgz", "bz", "xz", "zst", "two"] {
        assert_finds(&sandbox, path, "a.db");
    }
    assert_refuses(&sandbox, "more", &["zeros"]);
}

#[test]
fn says_how_to_open_what_is_encrypted() {
    // The first bytes are those of `gpg --symmetric`, and of `gpg --encrypt` with RSA and with Curve25519.
    let sandbox = sandbox(
        r#"starting() { printf "$1"; gzip <a.db; }
        starting '\214\015\004\011' >sym; starting '\205\001\214\003' >rsa; starting '\204\136\003' >ecc
        starting '\377' >odd; tar -cf tar notes sym; zip locked a.db
        python3 -c "b = bytearray(open('locked', 'rb').read()); b[b.rfind(b'PK\1\2') + 8] |= 1; open('locked', 'wb').write(b)""#,
    );
    for (path, word) in [
        ("sym", "gpg"),
        ("rsa", "gpg"),
        ("ecc", "gpg"),
        ("tar", "gpg"),
        ("odd", "unknown"),
        ("locked", "`unzip"),
    ] {
        let output = sandbox.runbook(&["snapshot", "verify", path]);
        output.assert_stderr(10, &[word]);
        assert!(!output.stderr.contains("damaged"), "{}", output.stderr);
    }
}

#[test]
fn stays_within_its_limits_and_writes_no_archived_path() {
    let sandbox = sandbox(
        r#"named() { python3 -c "import tarfile; t = tarfile.open('$1', 'w:gz'); t.add('a.db', $2); t.close()"; }
        named up "'sub/../written.db'"; named long "'x' * 2000000"
        cp a.db 0; for n in 1 2 3 4 5; do tar -cf $n $((n - 1)); done
        gzip <a.db | gzip | gzip | gzip | gzip >layers"#,
    );
    assert_finds(&sandbox, "up", "a.db");
    assert!(!sandbox.path().join("written.db").exists());
    assert_refuses(&sandbox, "long", &["1 MiB"]);
    assert_refuses(&sandbox, "5", &["4 archives"]);
    assert_refuses(&sandbox, "layers", &["4 times"]);
}

#[runbook_test::needs(server)]
#[test]
fn restores_a_snapshot_that_is_on_a_host() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let dir = cluster.sandbox.path().join("old copies");
    std::fs::create_dir(&dir).unwrap();
    for day in ["monday", "tuesday"] {
        cluster.etcdctl(&["put", "day", day]);
        cluster.etcdctl(&["snapshot", "save", dir.join(day).to_str().unwrap()]);
    }
    let tar = Command::new("tar")
        .args(["-czf", "week", "--remove-files", "monday"])
        .current_dir(&dir)
        .status();
    assert!(tar.unwrap().success());
    let on_host = |rest: &str| format!("etcd1:{}{rest}", dir.display());
    let plan = |path: &str| {
        let words =
            "plan restore -i 1.inv -o saved.plan --override restore-over-live --reason test -e";
        let snapshot = format!("snapshot={path}");
        sandbox.runbook(&words.split(' ').chain([&*snapshot]).collect::<Vec<_>>())
    };
    plan(&on_host("")).assert_stderr(10, &["week/monday", "tuesday", "revision"]);
    plan(&on_host("/friday")).assert_stderr(10, &["no such file"]);
    plan("etcd9:/x.db").assert_stderr(10, &["has no host", "etcd1:/x.db"]);
    plan(&on_host("/week/monday")).assert_stderr(0, &[]);
    cluster.succeeds(&["exec", "saved.plan", "--yes"]);
    assert_eq!(cluster.etcdctl(&["get", "day"]), "day\nmonday\n");

    let tuesday = on_host("/tuesday");
    let read = sandbox.runbook(&["keys", "get", "day", "--from", &tuesday, "-i", "1.inv"]);
    assert!(read.stdout.contains("tuesday"), "{}", read.stderr);
    let variables =
        format!(r#"{{"snapshot": "{tuesday}", "prefix": "day", "changed": "overwrite"}}"#);
    cluster.succeeds(&["exec", "restore-keys", "-i", "1.inv", "--yes", "-e", &variables]);
    assert_eq!(cluster.etcdctl(&["get", "day"]), "day\ntuesday\n");
}
