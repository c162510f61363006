//! How containers start etcd, from units and from the engines' descriptions.

use runbook_etcd::{
    ComposeProject, ComposeUnit, ContainerDefinition, InspectedContainer, Reference, References,
    UnitContainer,
};
use serde_json::{Value, json};

fn host_with(files: &[(&str, &str)]) -> References {
    let mut host = References::default();
    let image = json!([{"Config": {"Cmd": ["/usr/local/bin/etcd"], "WorkingDir": "/work"}}]);
    let volume =
        |options| json!([{"Driver": "local", "Mountpoint": "/volumes/_data", "Options": options}]);
    for engine in ["docker", "podman"] {
        let objects = [
            (Reference::Image(engine.into(), "etcd:3".into()), image.clone()),
            (Reference::Volume(engine.into(), "plain".into()), volume(Value::Null)),
            (
                Reference::Volume(engine.into(), "bound".into()),
                volume(json!({"o": "bind", "device": "/disk"})),
            ),
            (
                Reference::Volume(engine.into(), "nfs".into()),
                volume(json!({"type": "nfs", "device": ":/export"})),
            ),
        ];
        host.texts.extend(objects.map(|(name, json)| (name, json.to_string())));
    }
    host.texts
        .extend(files.iter().map(|(path, text)| (Reference::File((*path).into()), (*text).into())));
    host
}

/// The member's name and its data directory on the host, or why they are unknown.
fn member(definition: &ContainerDefinition, host: &mut References) -> String {
    let found = definition.settings(host).and_then(|settings| {
        Ok(format!(
            "{} {}",
            settings.value("name"),
            definition.host_path(settings.value("data-dir"))?
        ))
    });
    found.unwrap_or_else(|why| why)
}

#[test]
fn reads_the_container_that_a_unit_creates() {
    let mut host = host_with(&[
        ("/etc/etcd.env", "# ETCD_NAME=no\nETCD_NAME=filed\nETCD_DATA_DIR=/d\n"),
        ("/etc/vars", "export DISK='/srv'\n"),
        ("/srv/etcd.yml", "name: configured\ndata-dir: /d/member one\n"),
        (
            "/opt/start",
            "#!/bin/sh\n# don't edit\n. /etc/vars\ndocker rm -f e\nexec docker run --name e \\\n -v \"$DISK:/d\" etcd:3 etcd \"$@\"\n",
        ),
    ]);
    for (command, expected) in [
        ("docker run -dit --rm --name=%N -v/srv:/work etcd:3", "default /srv/default.etcd"),
        (
            "podman run --name e -e ETCD_NAME=%H --env-file /etc/etcd.env -v plain:/d:Z etcd:3",
            "host1 /volumes/_data",
        ),
        (
            "podman run --name e --replace --env \"ETCD_DATA_DIR=/d/a\\x20b\" -v /srv:/d etcd:3",
            "default /srv/a b",
        ),
        (
            "docker run --name e --mount type=volume,src=bound,dst=/d etcd:3 etcd --data-dir /d/x/",
            "default /disk/x",
        ),
        (
            "docker run --name e -v /srv:/d --entrypoint etcd etcd:3 --config-file /d/etcd.yml",
            "configured /srv/member one",
        ),
        ("/opt/start --name passed --data-dir /d", "passed /srv"),
        ("docker run --name e -v /srv:/d etcd:3 etcd --data-dir /d2", "/d2 isn't on a volume"),
        ("docker run --name e -v nfs:/work etcd:3", "only mounted while the container runs"),
        ("docker run --name e -v /work etcd:3", "new at each start"),
        ("docker run --name e -v /srv:/work --tmpfs /work/default.etcd etcd:3", "in memory"),
        ("docker run --name e --env-file /gone etcd:3", "/gone can't be read"),
        ("/bin/sh -c 'docker run --name e -v $(pwd):/work etcd:3'", "computes the option"),
        ("docker run -v /srv:/work etcd:3", "no fixed `--name`"),
    ] {
        let unit = format!(
            "[Service]\nExecStart=/bin/false\n[Service]\nExecStart=\nExecStart={command}\n"
        );
        let Some(UnitContainer::Created(definition)) =
            UnitContainer::read("etcd", &unit, "host1", &mut host)
        else {
            panic!("no container in {command}");
        };
        let found = member(&definition, &mut host);
        assert!(
            definition.runs_etcd()
                && (found == expected || !expected.contains('/') && found.contains(expected)),
            "{command}: {found}"
        );
    }
}

#[test]
fn tells_members_from_other_containers() {
    let bitnami = "/opt/bitnami/scripts/etcd";
    for (config, expected) in [
        (
            json!({"Entrypoint": [format!("{bitnami}/entrypoint.sh")], "Cmd": [format!("{bitnami}/run.sh")]}),
            Some("default /srv/data"),
        ),
        (
            json!({"Cmd": [format!("{bitnami}/run.sh")], "Env": ["ETCD_DATA_DIR=/elsewhere"]}),
            Some("default /srv/data"),
        ),
        (
            json!({"Image": "app", "Entrypoint": ["/bin/sh"], "Cmd": ["/start", "etcd", "--data-dir=/bitnami/etcd/x"]}),
            Some("default /srv/x"),
        ),
        (
            json!({"Cmd": ["sh", "-c", "exec etcd --name $N --data-dir /bitnami/etcd"], "Env": ["N=a"]}),
            Some("a /srv"),
        ),
        (
            json!({"Image": "mine/etcd:1", "Cmd": ["/start"]}),
            Some("a script in its image starts etcd, and `ETCD_DATA_DIR` isn't set"),
        ),
        (json!({"Image": "etcd:3", "Cmd": ["etcd", "grpc-proxy", "start"]}), None),
        (json!({"Image": "etcd:3", "Cmd": ["sh", "-c", "etcdctl snapshot save /etcd"]}), None),
        (json!({"Image": "etcd-browser", "Cmd": ["serve", "--host", "etcd"]}), None),
    ] {
        let output = json!([{"Config": config, "Mounts": [{"Type": "bind", "Source": "/srv", "Destination": "/bitnami/etcd"}]}]);
        let mut host = host_with(&[]);
        let found = InspectedContainer::read_all("docker", &output.to_string(), &mut host).unwrap();
        let definition = &found[0].definition;
        assert_eq!(
            definition.runs_etcd().then(|| member(definition, &mut host)).as_deref(),
            expected,
            "{config}"
        );
    }
}

#[test]
fn reads_the_file_that_bitnamis_scripts_pass_to_etcd() {
    let mounts = [("/srv/conf", "/opt/bitnami/etcd/conf"), ("/srv/disk", "/disk")]
        .map(|(source, target)| json!({"Type": "bind", "Source": source, "Destination": target}));
    let output =
        json!([{"Config": {"Cmd": ["/opt/bitnami/scripts/etcd/run.sh"]}, "Mounts": mounts}]);
    for (files, expected) in [
        (
            &[("/srv/conf/etcd.yaml", "name: filed\ndata-dir: /disk/etcd\n")][..],
            "filed /srv/disk/etcd",
        ),
        (&[], "/bitnami/etcd/data isn't on a volume"),
    ] {
        let mut host = host_with(files);
        let found = InspectedContainer::read_all("docker", &output.to_string(), &mut host).unwrap();
        assert_eq!(member(&found[0].definition, &mut host), expected);
    }
}

#[test]
fn finds_the_project_that_a_unit_starts() {
    let project = ComposeProject { name: "app".into(), dir: "/srv/app".into() };
    for (dir, commands, starts) in [
        ("/srv/app/", "/usr/bin/docker compose up", true),
        ("!/srv/app", "docker-compose up -d --remove-orphans etcd", true),
        ("", "docker compose -f /srv/app/compose.yaml up", true),
        ("/srv", "docker compose --file=app/compose.yaml up", true),
        ("", "docker compose --project-directory /srv/app -f /etc/app.yaml up", true),
        ("/etc", "podman-compose -p app up", true),
        ("", "/bin/sh -c cd /srv/app && docker compose pull && docker compose up", true),
        ("", "/srv/app/run\n#!/bin/sh\ncd \"$(dirname \"$0\")\"\nexec $COMPOSE \\\n up", true),
        ("/srv/app", "docker compose -p other up", false),
        ("/srv/app", "docker compose -f /srv/other/compose.yaml up", false),
        ("/srv/app", "/bin/sh -c cd /srv/other; docker compose up", false),
        ("/srv/app", "docker compose exec etcd etcdctl defrag", false),
        ("/srv/app", "/bin/job\n# docker compose up\nip link set eth0 up", false),
    ] {
        let unit = ComposeUnit::read(&format!("app.service\n0\n{dir}\n\n{commands}\n"));
        assert_eq!(unit.is_some_and(|unit| unit.starts(&project)), starts, "{commands}");
    }
    let text = "app.service\n7\n/srv/app\n\ndocker compose up --exit-code-from=web\ndocker compose down -v\n";
    let unit = ComposeUnit::read(text).unwrap();
    assert!(unit.has_process && unit.aborts && unit.removes_volumes);
}
