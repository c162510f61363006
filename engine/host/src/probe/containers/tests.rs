//! Which container is the member, and what is known about it, from the frames of a probe.

use runbook_etcd::Reference;
use runbook_model::facts::{HostFacts, ProbeRequest};
use runbook_model::host::{MemberSpec, Origins};
use serde_json::{Value, json};

use crate::frame::Frame;
use crate::{ContainerQuery, KnownTools, ProbeAnswers, ProbedMember};

#[derive(Default)]
struct Host {
    containers: Vec<Value>,
    frames: Vec<(&'static str, &'static str)>,
    /// The data directories that have a database.
    databases: Vec<&'static str>,
}

/// A stopped container that has /srv/NAME as /data.
fn container(name: &str, command: &str, variables: &[&str]) -> Value {
    json!({
        "Id": name, "Name": name, "State": {"Status": "exited"},
        "HostConfig": {"NetworkMode": "app"},
        "Config": {"Image": "etcd:3", "Cmd": command.split(' ').collect::<Vec<_>>(), "Env": variables},
        "Mounts": [{"Type": "bind", "Source": format!("/srv/{name}"), "Destination": "/data"}],
    })
}

fn plain(name: &str) -> Value {
    container(name, "etcd --data-dir /data", &[])
}

impl Host {
    fn with(containers: impl IntoIterator<Item = Value>) -> Self {
        Self { containers: containers.into_iter().collect(), ..Self::default() }
    }

    /// Probes until nothing more has to be read, for an inventory that sets these variables.
    fn facts(&self, variables: &[(&str, &str)]) -> HostFacts {
        let value =
            |name| variables.iter().find(|(own, _)| *own == name).map(|(_, v)| (*v).to_owned());
        let places = variables.iter().map(|(name, _)| ((*name).to_owned(), "a.inv:1".to_owned()));
        let spec = MemberSpec {
            unit: "etcd".to_owned(),
            client_port: 2379,
            container: value("etcd_container"),
            data_dir: value("etcd_data_dir").unwrap_or("/var/lib/etcd".to_owned()),
            origins: Origins::new(places),
            ..MemberSpec::default()
        };
        let request = ProbeRequest::default();
        let mut query = ContainerQuery::default();
        loop {
            let member = ProbedMember { spec: &spec, is_alone: true, containers: Some(&query) };
            let mut answers = ProbeAnswers::new(&request, Some(member));
            let mut read = |head: &str, text: &str| {
                let head = head.split(' ').map(str::to_owned).collect();
                answers.read(&Frame { head, payload: text.into() }, &KnownTools::new());
            };
            read("engines", "/usr/bin/docker");
            read("containers docker", &json!(self.containers).to_string());
            self.frames.iter().for_each(|(head, text)| read(head, text));
            for (at, reference) in query.references.iter().enumerate() {
                if matches!(reference, Reference::Database(dir) if self.databases.contains(&dir.as_str()))
                {
                    read(&format!("referenced {at}"), "");
                }
            }
            let (facts, _, needed) = answers.finish(0, 0);
            match needed.unwrap() {
                needed if needed == query => return facts,
                needed => query = needed,
            }
        }
    }

    /// The member's data directory, or what stands in the way.
    fn member(&self, variables: &[(&str, &str)]) -> String {
        let facts = self.facts(variables);
        match facts.container_obstacle {
            Some(obstacle) => format!("{}; {}", obstacle.what, obstacle.help),
            None => {
                let next = facts.services["etcd"].next_start.as_ref().unwrap();
                next.settings.value("data-dir").to_owned()
            }
        }
    }
}

#[test]
fn takes_no_other_container_for_one_that_is_gone() {
    let mut host = Host::with([plain("search")]);
    assert_eq!(host.member(&[]), "/srv/search");
    host.frames = vec![("earlier-member", "/srv/store\n")];
    assert_eq!(host.member(&[]), "/srv/search");
    host.databases = vec!["/srv/store"];
    assert!(
        host.member(&[]).starts_with("no container has the member's data, which is in /srv/store")
    );
    host.frames = vec![("earlier-container", "store\n/srv/store\n")];
    assert!(host.member(&[]).starts_with("the member's container, store, is gone"));
    assert_eq!(host.member(&[("etcd_container", "search")]), "/srv/search");
    host.containers.push(plain("store"));
    assert_eq!(host.member(&[]), "/srv/store");
}

#[test]
fn needs_evidence_for_the_data_directory_of_a_script() {
    let named = ("etcd_container", "app");
    let mut host = Host::with([container("app", "/start", &["ETCD_DATA_DIR=/data/a"])]);
    assert!(host.member(&[named]).contains("set `etcd_data_dir=/srv/app/a`"));
    assert_eq!(host.member(&[named, ("etcd_data_dir", "/srv/app/b")]), "/srv/app/b");
    host.databases = vec!["/srv/app/a"];
    assert_eq!(host.member(&[named]), "/srv/app/a");
    host.frames = vec![("earlier-member", "/srv/app/b\n")];
    assert!(host.member(&[named]).contains("set `etcd_data_dir=/srv/app/b`"));
    host.containers[0]["State"] = json!({"Status": "running", "Pid": 7});
    host.frames = vec![("etcd 7 0 0", "/\n/docker\nETCD_DATA_DIR=/data/c\n=\netcd\n")];
    assert_eq!(host.member(&[named]), "/srv/app/c");
}

#[test]
fn names_every_variable_that_a_script_hides() {
    let mut script = container("app", "/start", &[]);
    script["Config"]["Image"] = json!("app:1");
    let host = Host::with([script]);
    let mut variables = vec![("etcd_container", "app")];
    assert!(host.member(&variables).contains("set `etcd_data_dir=DIRECTORY`, `etcd_scheme`"));
    variables.extend([("etcd_data_dir", "/srv/app"), ("etcd_scheme", "https")]);
    assert_eq!(host.member(&variables), "/srv/app");
}

#[test]
fn reports_the_volumes_of_a_container_whose_data_is_on_none() {
    let outside = |command| {
        let facts = Host::with([container("app", command, &[])]).facts(&[]);
        facts.services["etcd"].data_outside_volumes.clone()
    };
    assert_eq!(outside("etcd --data-dir /data/etcd"), None);
    let found = outside("etcd --data-dir /date").unwrap();
    assert_eq!(found.data_dir, "/date");
    assert_eq!(found.volumes[0].on_host, "/srv/app");
}

#[test]
fn says_how_the_data_would_be_lost() {
    let risk = |host: &Host| host.facts(&[]).container.unwrap().data_risk.map(|risk| risk.what);
    assert_eq!(risk(&Host::with([plain("app")])), None);
    let mut host = Host::with([container("app", "etcd", &[])]);
    assert!(
        risk(&host).unwrap().contains("/default.etcd isn't on a volume: removing the container")
    );
    host.containers = vec![plain("app")];
    host.containers[0]["Config"]["Labels"] = json!({"com.docker.compose.project": "shop"});
    let mut on_volume = |name: &str| {
        host.containers[0]["Mounts"] =
            json!([{"Type": "volume", "Name": name, "Destination": "/data"}]);
        host.frames = vec![(
            "compose-unit",
            "shop.service\n0\n\n\ndocker compose -p shop up\ndocker compose down -v",
        )];
        risk(&host)
    };
    assert!(
        on_volume(&"a".repeat(64))
            .unwrap()
            .contains("after `docker compose down`, etcd starts empty")
    );
    assert!(on_volume("shop_data").unwrap().contains("shop.service deletes"));
    assert_eq!(on_volume("external"), None);
}

#[test]
fn refuses_to_hold_a_container_that_podman_4_starts_at_boot() {
    let mut own = plain("app");
    own["HostConfig"]["RestartPolicy"] = json!({"Name": "always"});
    let mut host = Host::default();
    let inspected = json!([own]).to_string().leak();
    host.frames = vec![("containers podman", inspected)];
    assert_eq!(host.facts(&[]).container.unwrap().hold_problem, None);
    host.frames.push(("fixed-restart-policy", ""));
    assert!(
        host.facts(&[]).container.unwrap().hold_problem.unwrap().what.contains("Podman before 5.1")
    );
}

#[test]
fn groups_containers_by_their_clusters() {
    let member = |project: &str, name: &str| {
        let command = format!(
            "etcd --name {name} --initial-advertise-peer-urls http://{name}:2380 --initial-cluster a=http://a:2380,b=http://b:2380"
        );
        let mut found = container(&format!("{project}-{name}"), &command, &[]);
        found["HostConfig"]["NetworkMode"] = json!(project);
        found
    };
    let host = Host::with([member("x", "a"), plain("search"), member("y", "b"), member("x", "b")]);
    let expected = [&["search"][..], &["x-a", "x-b"], &["y-b"]];
    assert_eq!(host.facts(&[]).container_clusters, expected);
}
