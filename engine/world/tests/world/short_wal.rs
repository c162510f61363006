//! Reads the WAL of a real member that has several files. etcd only begins one after 64 MB, so the tests
//! cut its records into small files, as etcd would.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::path::{Path, PathBuf};

use runbook_model::host::{MemberSpec, Scheme};
use runbook_model::stored::{DiskQuery, StoredData, StoredDatabase, StoredLog};
use runbook_run::world::Observe as _;

use crate::etcd::{ClusterOptions, TestCluster, versions};
use crate::hosts::Lab;
use crate::sshd::{Proxy, Sshd};

const METADATA: u64 = 1;
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CRC: u64 = 4;
const WRITES: usize = 60;
const VALUE_BYTES: usize = 8000;

fn draw(seed: impl Hash, below: usize) -> usize {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    (hasher.finish() % below as u64) as usize
}

/// The integers in the first three fields of a message, and the bytes in the third.
fn fields(mut bytes: &[u8]) -> ([u64; 3], Vec<u8>) {
    fn varint(bytes: &mut &[u8]) -> u64 {
        let length = bytes.iter().position(|byte| *byte < 0x80).unwrap() + 1;
        let digits = bytes.split_off(..length).unwrap().iter().rev();
        digits.fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f))
    }
    let mut integers = [0; 3];
    let mut data = Vec::new();
    while bytes.first().is_some_and(|tag| tag >> 3 <= 3) {
        let tag = varint(&mut bytes);
        let value = varint(&mut bytes);
        if tag & 7 == 0 {
            integers[(tag >> 3) as usize - 1] = value;
        } else {
            data = bytes.split_off(..value as usize).unwrap().to_vec();
        }
    }
    (integers, data)
}

#[derive(Default)]
struct Writer {
    files: Vec<(String, Vec<u8>)>,
    crc: u32,
}

impl Writer {
    fn write(&mut self, kind: u64, data: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, data);
        let mut record = Vec::new();
        for (tag, mut value) in [(8, kind), (16, self.crc.into()), (26, data.len() as u64)] {
            record.push(tag);
            while value >= 0x80 {
                record.push(value as u8 | 0x80);
                value >>= 7;
            }
            record.push(value as u8);
        }
        record.extend(data);
        let padding = record.len().next_multiple_of(8) - record.len();
        let mark = if padding == 0 { 0 } else { 0x80 | padding };
        let (_, file) = self.files.last_mut().unwrap();
        file.extend((record.len() as u64 | (mark as u64) << 56).to_le_bytes());
        file.extend(record.iter().chain(&[0; 7][..padding]));
    }

    fn begin_file(&mut self, index: u64) {
        let name = format!("{:016x}-{index:016x}.wal", self.files.len());
        self.files.push((name, Vec::new()));
    }
}

/// Names and contents. Each file has this many entries.
fn cut(mut wal: &[u8], entries: u64) -> Vec<(String, Vec<u8>)> {
    let mut metadata = Vec::new();
    let mut state = Vec::new();
    let mut writer = Writer::default();
    writer.begin_file(0);
    loop {
        let field = u64::from_le_bytes(wal.split_off(..8).unwrap().try_into().unwrap());
        if field == 0 {
            let (_, last) = writer.files.last_mut().unwrap();
            last.resize(last.len() + (1 << 20), 0);
            return writer.files;
        }
        let length = (field & u64::MAX >> 8) as usize;
        let padded = wal.split_off(..length.next_multiple_of(8)).unwrap();
        let ([kind, ..], data) = fields(&padded[..length]);
        match (kind, fields(&data).0) {
            (ENTRY, [_, _, index]) if index % entries == 0 => {
                writer.begin_file(index);
                writer.write(CRC, &[]);
                writer.write(METADATA, &metadata);
                writer.write(STATE, &state);
            }
            (METADATA, _) => metadata.clone_from(&data),
            (STATE, _) => state.clone_from(&data),
            _ => {}
        }
        writer.write(kind, &data);
    }
}

/// A stopped member, and its database at several moments.
struct Member {
    cluster: TestCluster,
    wal: Vec<u8>,
    databases: Vec<Vec<u8>>,
}

impl Member {
    fn after_writes(version: &str) -> Self {
        let mut cluster = TestCluster::start(&ClusterOptions {
            version,
            scheme: Scheme::Http,
            flags: &["--snapshot-count", "14", "--backend-batch-limit", "1"],
            ..ClusterOptions::default()
        });
        let dir = Path::new(&cluster.members[0].spec.data_dir).join("member");
        let mut databases = Vec::new();
        for n in 0..WRITES {
            let letter = |at| char::from(b'a' + draw((n, at), 26) as u8);
            let value: String = (0..VALUE_BYTES).map(letter).collect();
            cluster.etcdctl(0, &["put", &format!("key{n}"), &value]);
            if [10, 40, WRITES - 3].contains(&n) {
                databases.push(fs::read(dir.join("snap/db")).unwrap());
            }
        }
        cluster.shut_down(0);
        databases.push(fs::read(dir.join("snap/db")).unwrap());
        let wal = fs::read(dir.join("wal/0000000000000000-0000000000000000.wal")).unwrap();
        Self { cluster, wal, databases }
    }

    fn path(&self, name: &str) -> PathBuf {
        let dir = Path::new(&self.cluster.members[0].spec.data_dir);
        dir.join("member").join(name)
    }

    fn write(&self, database: &[u8], files: &[(String, Vec<u8>)]) {
        fs::write(self.path("snap/db"), database).unwrap();
        fs::remove_dir_all(self.path("wal")).unwrap();
        fs::create_dir(self.path("wal")).unwrap();
        for (name, bytes) in files {
            fs::write(self.path("wal").join(name), bytes).unwrap();
        }
    }

    fn spec(&self, lab: &Lab) -> MemberSpec {
        MemberSpec { host: lab.host.clone(), ..self.cluster.specs().remove(0) }
    }

    async fn read(&self, lab: &Lab, query: DiskQuery) -> StoredData {
        lab.world.stored_data(&self.spec(lab), query).await.unwrap()
    }
}

fn damage(seed: u64, database: &mut Vec<u8>, files: &mut Vec<(String, Vec<u8>)>) {
    let number = files.len() - 1 - draw((seed, "file"), files.len().min(6));
    let file = &mut files[number].1;
    let used = file.iter().rposition(|byte| *byte != 0).unwrap();
    let at = draw((seed, "byte"), used);
    match draw((seed, "kind"), 8) {
        0 | 1 => file[at] ^= 0x55,
        2 => file[at..used.min(at + 4096)].fill(0),
        3 => file[at..].fill(0),
        4 => file.truncate(at),
        5 => drop(files.remove(number)),
        6 => database.truncate(database.len() / 2),
        _ => {}
    }
}

/// What findings, remedies and recoveries take from a member's own WAL.
fn evidence(log: &StoredLog, database: Option<&StoredDatabase>) -> String {
    let applied = database.map_or(0, |database| database.applied_index);
    let fit = database.map(|own| (log.continues(own), applied >= log.base_index));
    let ends = (log.last_index, log.last_term, log.commit_index);
    let ids = (log.cluster_id, log.member_id, log.snapshot_index);
    let writes = (log.writes_after(applied), log.writes.last(), &log.last_puts);
    let faults = (&log.damage, log.has_unclean_end);
    format!("{fit:?} {ends:?} {ids:?} {writes:?} {faults:?}")
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn the_short_wal_shows_the_same_as_the_whole_one_whatever_is_corrupt() {
    for version in versions() {
        let member = Member::after_writes(&version);
        let mut short_reads = 0;
        let mut faults = 0;
        for seed in 0..50 {
            let mut files = cut(&member.wal, 5 + draw((seed, "entries"), 12) as u64);
            files.drain(..1 + draw((seed, "purged"), 2));
            let number = draw((seed, "database"), 8).min(3);
            let mut database = member.databases[number].clone();
            damage(seed, &mut database, &mut files);
            member.write(&database, &files);

            let lab = Lab::local();
            let short = member.read(&lab, DiskQuery::Whole).await;
            let whole = member.read(&lab, DiskQuery::Log).await.log.unwrap();
            let log = short.log.as_ref().unwrap();
            let database = short.sound_database();
            assert_eq!(
                evidence(log, database),
                evidence(&whole, database),
                "etcd {version}, seed {seed}"
            );
            short_reads += usize::from(log.unread_from.is_some());
            faults += usize::from(log.damage.is_some());
        }
        assert!(short_reads > 5 && faults > 5, "{short_reads}, {faults}");
    }
}

#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread")]
async fn each_byte_of_a_wal_travels_once_unless_it_changes() {
    let member = Member::after_writes("3.5.36");
    let sshd = Sshd::start("");
    let proxy = Proxy::start(sshd.port).await;
    sshd.trust_host_key("host", proxy.port);
    let lab = Lab::with_connection(sshd.connection(proxy.port));
    let read = async |files: &[(String, Vec<u8>)]| {
        member.write(&member.databases[3], files);
        let before = proxy.bytes_passed();
        let log = member.read(&lab, DiskQuery::Log).await.log.unwrap();
        let fresh = member.read(&Lab::local(), DiskQuery::Log).await;
        assert_eq!(Some(&log), fresh.log.as_ref());
        (log, (proxy.bytes_passed() - before) as usize / VALUE_BYTES)
    };

    let whole = cut(&member.wal, 1000);
    let mut growing = whole.clone();
    growing[0].1[(WRITES - 10) * VALUE_BYTES..].fill(0);
    let (first, values) = read(&growing).await;
    assert!(values > WRITES / 3, "{values}");

    let (second, values) = read(&whole).await;
    assert!(second.last_index > first.last_index + 8);
    assert!(values < 15, "{values}");
    assert!(read(&whole).await.1 < 2);

    let mut flipped = whole;
    flipped[0].1[VALUE_BYTES * 5] ^= 1;
    assert!(read(&flipped).await.0.damage.is_some());
    lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn etcds_tool_accepts_only_an_intact_database_and_leaves_it_as_it_is() {
    for version in versions() {
        let member = Member::after_writes(&version);
        let lab = Lab::local();
        let spec = member.spec(&lab);
        let mut request = runbook_model::guard::member_probe(&spec);
        request.bin_dirs = vec![member.cluster.bin.to_string_lossy().into_owned()];
        let facts = lab.world.probe(&lab.host, &request).await.unwrap();
        let check = async |database: &[u8]| {
            fs::write(member.path("snap/db"), database).unwrap();
            let hash = lab.world.check_on_host(&spec, &facts).await.ok();
            assert!(fs::read(member.path("snap/db")).unwrap() == database);
            hash
        };

        let intact = &member.databases[3];
        let size = facts.data_dirs[&spec.data_dir].database_bytes;
        assert_eq!(size, Some(intact.len() as u64));
        let hash = check(intact).await.unwrap();
        assert_ne!(check(&member.databases[2]).await.unwrap(), hash);
        let mut zeroed = intact.clone();
        zeroed[VALUE_BYTES * 10..VALUE_BYTES * 30].fill(0);
        assert_eq!(check(&zeroed).await, None, "etcd {version}");
    }
}
