//! Reads and edits files as kubeadm, kubespray, kubeasz and Debian's package write them, and some
//! written by hand. Everything that an edit doesn't have to change must stay as it is.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use runbook_etcd::version::Version;
use runbook_etcd::{Format, SettingsFile, StaticPod, flags, image_version, image_with_version};

const FILES: [(&str, Format, &str); 9] = [
    ("kubeadm.yaml", Format::Manifest, include_str!("../files/kubeadm.yaml")),
    ("manifest.yaml", Format::Manifest, include_str!("../files/manifest.yaml")),
    ("kubespray.env", Format::Environment, include_str!("../files/kubespray.env")),
    ("debian.env", Format::Environment, include_str!("../files/debian.env")),
    ("debian.service", Format::Unit, include_str!("../files/debian.service")),
    ("kubeasz.service", Format::Unit, include_str!("../files/kubeasz.service")),
    ("drop-in.conf", Format::Unit, include_str!("../files/drop-in.conf")),
    ("config-file.yml", Format::ConfigFile, include_str!("../files/config-file.yml")),
    ("config-file.json", Format::ConfigFile, include_str!("../files/config-file.json")),
];

fn file(name: &str) -> SettingsFile {
    let (_, format, text) = FILES.into_iter().find(|(known, ..)| *known == name).unwrap();
    SettingsFile::new(name, format, text)
}

fn values(file: &SettingsFile) -> BTreeMap<String, String> {
    let settings = file.settings().unwrap();
    let values = settings.iter();
    values.map(|(flag, setting)| (flag.to_owned(), setting.value.clone())).collect()
}

/// Lines that only one of two texts has.
fn changed_lines(old: &str, new: &str) -> String {
    let lines = |sign: char, text: &str, other: &str| {
        let missing = text.lines().filter(|line| !other.lines().any(|l| l == *line));
        missing.map(|line| format!("{sign} {line}\n")).collect::<String>()
    };
    lines('-', old, new) + &lines('+', new, old)
}

#[test]
fn reads_each_setting_with_its_line() {
    let mut found = String::new();
    for (name, ..) in FILES {
        for (flag, setting) in file(name).settings().unwrap().iter() {
            found += &format!("{}  {flag}={}\n", setting.source, setting.value);
        }
        found += "\n";
    }
    insta::assert_snapshot!(found);
}

#[test]
fn changes_only_what_has_to_change() {
    let edits = [
        ("quota-backend-bytes", Some("8000000000")),
        ("name", Some("a b")),
        ("peer-cert-file", Some("/new.pem")),
        ("log-outputs", Some("stdout,/var/log/x")),
        ("max-request-bytes", Some("5")),
        ("data-dir", None),
        ("log-level", None),
        ("heartbeat-interval", None),
    ];
    let mut found = String::new();
    for (name, ..) in FILES {
        let file = file(name);
        for (flag, value) in edits {
            let edit = match value {
                Some(value) => file.set(flag, value),
                None => file.remove(flag),
            };
            let lines = match edit {
                Ok(edited) => changed_lines(&file.text, &edited.text),
                Err(error) => format!("{error}\n"),
            };
            let what = value.map_or_else(|| format!("without {flag}"), |v| format!("{flag}={v}"));
            found += &format!("{name}: {what}\n{lines}\n");
        }
    }
    insta::assert_snapshot!(found);
}

/// systemd 252 started a program with these files. The expected values are what it got.
#[test]
fn reads_quotes_and_escapes_as_systemd_does() {
    let environment = r#"
ETCD_B=plain # not a comment  
ETCD_C="dou\"ble \$x \`y\` \n \\ z" 'single \ x' tail
ETCD_D=a"b"c'd'
ETCD_E = spaced = x 
ETCD_G=con\
tinued \  end\ 
; ETCD_H=1
ETCD_I='it''s'
 ETCD_K=indented
export ETCD_L=exported
ETCD_M=a\tb
ETCD_N="a" b "c"
ETCD_O=$HOME ${HOME} %H"#;
    let unit = r#"[Service]
Environment="ETCD_U1=a b" ETCD_U2=c%%d 'ETCD_U3=$x "q"' \
  ETCD_U4=e
ExecStart=/opt/etcd --a=1 "--b=x y" --c="m n" '--d=it"s' \
  # a comment
  --e 'next word' --f=50%% --g=a$$b --h=back\\slash --i=q\"q \
  ; another comment
  -j=single --k=tail;x --l="" --m
"#;
    let read = |format, text| {
        let values = values(&SettingsFile::new("", format, text));
        let lines = values.iter().map(|(flag, value)| format!("{flag}={value}\n"));
        lines.collect::<String>()
    };
    assert_eq!(
        read(Format::Environment, environment),
        r#"b=plain # not a comment
c=dou"ble $x `y` \n \ zsingle \ xtail
d=a"b"c'd'
e=spaced = x
g=continued   end 
i=its
k=indented
m=atb
n=ab "c"
o=$HOME ${HOME} %H
"#
    );
    assert_eq!(
        read(Format::Unit, unit),
        r#"a=1
b=x y
c=m n
d=it"s
e=next word
f=50%
g=a$b
h=back\slash
i=q"q
j=single
k=tail;x
l=
m=true
u1=a b
u2=c%d
u3=$x "q"
u4=e
"#
    );
}

#[test]
fn reads_a_pods_image_and_finds_its_files_on_the_host() {
    let manifest = file("manifest.yaml");
    let pod = StaticPod::read(&manifest).unwrap();
    let mut settings = manifest.settings().unwrap();
    assert_eq!(pod.on_host(&settings).data_dir("/"), "/srv/etcd/events");
    settings.set("data-dir", "/restored", "");
    let error = pod.check_paths(&settings).unwrap_err();
    assert_eq!(error.reason, "/restored is only in the pod, not on the host");
    assert_eq!(pod.user.as_deref(), Some("1001"));
    for (path, host) in [
        ("/data/events", Some("/srv/etcd/events")),
        ("/data", Some("/srv/etcd")),
        ("/data/pki/ca.crt", Some("/etc/kubernetes/pki/etcd/ca.crt")),
        ("/database", None),
        ("/tmp/x", None),
    ] {
        assert_eq!(pod.host_path(path).as_deref(), host, "{path}");
    }
    let edited = manifest.set_image("registry.example.com:5000/etcd:3.5.36-0").unwrap();
    assert_eq!(edited.text, manifest.text.replace("etcd:3.5.21-0", "etcd:3.5.36-0"));

    let pod = StaticPod::read(&file("kubeadm.yaml")).unwrap();
    assert_eq!(pod.image, "registry.k8s.io/etcd:3.7.0-0");
    assert_eq!(pod.host_path("/var/lib/etcd").unwrap(), "/var/lib/etcd");
    let settings = file("kubeadm.yaml").settings().unwrap();
    pod.check_paths(&settings).unwrap();
}

#[test]
fn images_have_their_version_in_the_tag() {
    let version = Version::new(3, 6, 17);
    for (image, found, wanted) in [
        ("registry.k8s.io/etcd:3.5.21-1", Some("3.5.21"), Ok("registry.k8s.io/etcd:3.6.17-0")),
        ("r:5000/etcd:v3.5.9", Some("3.5.9"), Ok("r:5000/etcd:v3.6.17")),
        ("r:5000/etcd", None, Err("its tag isn't a version")),
        ("etcd:latest", None, Err("its tag isn't a version")),
        ("etcd:3.5.9@sha256:0a", Some("3.5.9"), Err("it is pinned by its digest")),
    ] {
        let version_found = image_version(image).map(|version| version.to_string());
        assert_eq!(version_found.as_deref(), found, "{image}");
        let changed = image_with_version(image, version);
        assert_eq!(changed.as_deref().map_err(|why| *why), wanted, "{image}");
    }
}

/// Settings that have a part in another place, so that they can't be changed here.
const ELSEWHERE: [(&str, &str); 4] = [
    ("manifest.yaml", "listen-client-urls"),
    ("debian.env", "quota-backend-bytes"),
    ("debian.env", "max-wals"),
    ("debian.service", "name"),
];

fn any_file() -> impl Strategy<Value = SettingsFile> {
    select(FILES.map(|(name, ..)| name).to_vec()).prop_map(file)
}

/// A flag that some version of etcd has, but this file doesn't set.
fn absent_flag(file: &SettingsFile, index: Index) -> &'static str {
    let versions = [(3, 4), (3, 5), (3, 6), (3, 7)];
    let all =
        versions.into_iter().flat_map(|(major, minor)| flags::of(Version::new(major, minor, 0)));
    let values = values(file);
    let is_elsewhere = |flag| ELSEWHERE.contains(&(file.path.as_str(), flag));
    // One file has the key `wal-dir` without a value. Passwords are never read.
    let is_excluded = |flag| matches!(flag, "wal-dir" | "discovery-password");
    let is_set = |flag| values.contains_key(flag) || is_elsewhere(flag) || is_excluded(flag);
    let absent: Vec<_> = all.filter(|flag| !is_set(flag)).collect();
    absent[index.index(absent.len())]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_changed_setting_is_read_back_and_can_be_changed_back(
        file in any_file(), index: Index, number: u32, word in "[a-z][a-z0-9/.=-]{6,20}[a-z0-9]", any in "\\PC{1,20}",
    ) {
        let before = values(&file);
        let (flag, old) = index.get(&before.iter().collect::<Vec<_>>()).to_owned();
        if ELSEWHERE.contains(&(&file.path, flag)) {
            prop_assert!(file.set(flag, "1").is_err());
            return Ok(());
        }
        let plain = match old.as_str() {
            "true" => "false".to_owned(),
            old if old.parse::<u64>().is_ok() => number.to_string(),
            _ => word.clone(),
        };
        let any = if plain == word { any.replace("$(", "x") } else { plain.clone() };
        for new in [plain.clone(), any] {
            let changed = match file.set(flag, &new) {
                // In a word of its own, it would look like a flag.
                Err(_) if new.starts_with('-') => continue,
                changed => changed.unwrap(),
            };
            let mut expected = before.clone();
            expected.insert(flag.clone(), new.clone());
            prop_assert_eq!(values(&changed), expected);
            // A reference to a variable can be replaced, but a new value is always literal.
            if old.contains("${") {
                continue;
            }
            let restored = changed.set(flag, old).unwrap();
            prop_assert_eq!(values(&restored), before.clone());
            // `--client-cert-auth` becomes `--client-cert-auth=true`.
            if new == plain && flag != "client-cert-auth" {
                prop_assert_eq!(&restored.text, &file.text);
            }
        }
    }

    #[test]
    fn an_added_setting_is_read_back_and_can_be_removed(file in any_file(), index: Index, value in "\\PC{1,20}") {
        let flag = absent_flag(&file, index);
        let value = value.replace("$(", "x");
        let add = |value: &str| Some((value.to_owned(), file.set(flag, value).ok()?));
        let mut added = add(&value);
        if file.format == Format::ConfigFile {
            // It has no keys for some flags. Others are numbers or booleans there.
            added = added.or_else(|| add("5")).or_else(|| add("true"));
            prop_assume!(added.is_some());
        }
        let (value, added) = added.unwrap();
        let mut expected = values(&file);
        expected.insert(flag.to_owned(), value);
        prop_assert_eq!(values(&added), expected);
        prop_assert_eq!(added.remove(flag).unwrap(), file);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_text_is_read_or_refused(
        format in select(vec![Format::Environment, Format::Unit, Format::ConfigFile, Format::Manifest]),
        flag in select(vec!["name", "peer-cert-file", "log-outputs"]),
        text in any_text(),
        value in "\\PC{0,8}",
    ) {
        let file = SettingsFile::new("any", format, text);
        let is_set = file.settings().is_ok_and(|settings| settings.get(flag).is_some());
        let _ = file.remove(flag);
        let _ = file.set_image(&value);
        let _ = StaticPod::read(&file);
        if let Ok(changed) = file.set(flag, &value) {
            prop_assert_eq!(values(&changed).remove(flag).unwrap_or_default(), value);
            prop_assert!(is_set || changed.remove(flag).is_ok());
        }
    }
}

/// Pieces of all formats in any order.
fn any_text() -> impl Strategy<Value = String> {
    let pieces = [
        "ETCD_NAME=",
        "name",
        ": ",
        "\n",
        "\r\n",
        " ",
        "  ",
        "- ",
        "'",
        "\"",
        "\\",
        "#",
        "=",
        "[",
        "]",
        "{",
        "}",
        ",",
        "&a ",
        "*a",
        "<<: ",
        "|\n",
        "[Service]\n",
        "ExecStart=",
        "Environment=",
        "/etcd",
        "--name",
        "%H",
        "$A",
        "ü",
        "spec:",
        "containers:",
        "command:",
        "args:",
        "env:",
        "!t ",
        "---\n",
        "\t",
        "? ",
    ];
    let piece = prop_oneof![8 => select(pieces.to_vec()).prop_map(str::to_owned), 1 => "\\PC"];
    let pieces = proptest::collection::vec(piece, 0..30).prop_map(|pieces| pieces.concat());
    let heads = [
        "",
        "",
        "[Service]\nExecStart=/etcd ",
        "spec:\n  containers:\n  - command:\n    - etcd\n    - ",
        "name: x\n",
    ];
    (select(heads.to_vec()), pieces).prop_map(|(head, text)| head.to_owned() + &text)
}

#[test]
fn replaces_only_whole_addresses() {
    for (old, new, text) in [
        ("10.0.0.1", "10.0.0.4", "host: OWN\nurls: https://OWN:2379,https://10.0.0.12:2379"),
        ("fd00::1", "fd00::4", "host: OWN\nurls: https://[OWN]:2379,https://[fd00::1:2]:2379"),
    ] {
        let file = SettingsFile::new("etcd.yaml", Format::Manifest, text.replace("OWN", old));
        assert_eq!(file.with_address(old, new).text, text.replace("OWN", new));
    }
}
