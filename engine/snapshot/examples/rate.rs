//! Measures how fast a snapshot is verified, compared to SHA-256 alone.
//!
//! `rate make FILE MEGABYTES VALUE_BYTES` creates a file, `rate FILE` measures.
//! `rate compare EARLIER LATER` measures how fast the keys of two such files are compared.
#![allow(dead_code, clippy::unwrap_used, reason = "a measurement that uses the tests' writer")]

use std::io::Read;
use std::path::Path;
use std::time::Instant;

use runbook_snapshot::Sha256;
use runbook_snapshot::{Allow, InspectOptions, KeyHistory, KeysAt, inspect, pair_keys, verify};

#[path = "../tests/snapshot/writer.rs"]
mod writer;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["make", file, megabytes, value] => {
            make(Path::new(file), megabytes.parse().unwrap(), value.parse().unwrap())
        }
        ["compare", earlier, later] => compare([earlier, later].map(Path::new)),
        [file] => measure(Path::new(file)),
        _ => eprintln!(
            "usage: rate make FILE MEGABYTES VALUE_BYTES | rate compare EARLIER LATER | rate FILE"
        ),
    }
}

fn make(file: &Path, megabytes: i64, value: i64) {
    let count = (megabytes << 20) / (value + 60);
    let keys = writer::puts(count, &vec![b'x'; usize::try_from(value).unwrap()]);
    let image = writer::Writer::new(writer::etcd(keys)).build();
    std::fs::write(file, image.snapshot()).unwrap();
    println!("{} bytes, {count} keys", image.bytes.len() + 32);
}

/// Each round measures everything once. The best result counts, because other processes can only
/// slow it down.
const ROUNDS: usize = 15;

/// In seconds.
struct Durations {
    wall_clock: f64,
    /// Processor time of this thread. Another thread computes the SHA-256.
    processor: f64,
}

fn measure(file: &Path) {
    let bytes = std::fs::metadata(file).unwrap().len();
    let options = InspectOptions { hash_kv: true, ..InspectOptions::default() };
    let run_verify = || {
        verify(file, None, Allow::default()).unwrap();
    };
    let before = peak_memory();
    run_verify();
    let added = (peak_memory() - before) as f64 / 1024.0;
    let mut best = [f64::INFINITY; 4];
    for _ in 0..ROUNDS {
        let sum = timed(&|| sum(file));
        let verify = timed(&run_verify);
        let inspect = timed(&|| {
            inspect(file, &options).unwrap();
        });
        let values = [sum.wall_clock, verify.wall_clock, verify.processor, inspect.wall_clock];
        for (best, value) in best.iter_mut().zip(values) {
            *best = best.min(value);
        }
    }
    let [sum, verify, walk, inspect] = best;
    for (name, seconds) in [
        ("SHA-256 alone, read in pieces", sum),
        ("snapshot verify", verify),
        ("  its walk, processor time", walk),
        ("snapshot inspect with HashKV", inspect),
    ] {
        let rate = bytes as f64 / seconds / 1e6;
        println!("{name:<34} {seconds:7.3} s {rate:7.0} MB/s");
    }
    println!("{:<34} {:9.0} %", "verify, of SHA-256's rate", sum / verify * 100.0);
    println!("{:<34} {added:9.1} MB", "peak memory added by verify");
}

/// Fails if a target is missed.
fn compare(files: [&Path; 2]) {
    let run_verify = || {
        for file in files {
            verify(file, None, Allow::default()).unwrap();
        }
    };
    let run_compare = || {
        let histories = files.map(|file| KeyHistory::open(file).unwrap());
        // Both files have one key for each revision from the second to this one.
        let revision = histories[0].revision() - 1;
        let sides = histories.each_ref().map(|history| KeysAt { history, revision });
        let mut shared = 0;
        pair_keys(sides, b"runbook/", |[a, b]| shared += i64::from(a == b)).unwrap();
        assert_eq!(shared, revision - 1);
    };
    let mut verifying = f64::INFINITY;
    let mut comparing = f64::INFINITY;
    for _ in 0..3 {
        verifying = verifying.min(timed(&run_verify).wall_clock);
        comparing = comparing.min(timed(&run_compare).wall_clock);
    }
    let factor = comparing / verifying;
    let megabytes = peak_memory() * 1024 / 1_000_000;
    println!(
        "verify both {verifying:.2} s, compare {comparing:.2} s: {factor:.2} times, in {megabytes} MB"
    );
    assert!(factor <= 3.0 && megabytes <= 128, "the target is 3 times, in 128 MB");
}

fn timed(run: &dyn Fn()) -> Durations {
    let start = Instant::now();
    let before = processor_time();
    run();
    Durations { wall_clock: start.elapsed().as_secs_f64(), processor: processor_time() - before }
}

/// Processor time of this thread, in seconds.
fn processor_time() -> f64 {
    let stats = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    stats.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9
}

fn sum(file: &Path) {
    let mut file = std::fs::File::open(file).unwrap();
    let mut hasher = Sha256::default();
    let mut buffer = vec![0; 256 << 10];
    loop {
        match file.read(&mut buffer).unwrap() {
            0 => break,
            read => hasher.update(&buffer[..read]),
        }
    }
    std::hint::black_box(hasher.sum());
}

/// In KiB, for this process.
fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}
