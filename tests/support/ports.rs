use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Mutex;

/// How many ports a test takes at once.
const BLOCK: u16 = 20;

/// A port that is free on the address and that no other test uses: a test locks whole blocks of
/// ports until its process ends. Ephemeral ports are excluded, because any connection could take
/// them until the test listens.
pub fn free_port(address: &str) -> u16 {
    static UNUSED: Mutex<(Vec<UnixListener>, Vec<u16>)> = Mutex::new((Vec::new(), Vec::new()));
    let (locks, unused) = &mut *UNUSED.lock().unwrap();
    loop {
        while let Some(port) = unused.pop() {
            if TcpListener::bind((address, port)).is_ok() {
                return port;
            }
        }
        let (lock, first) = lock_block();
        locks.push(lock);
        unused.extend((first..first + BLOCK).rev());
    }
}

/// Starts the search at another block in each process, so that ports aren't reused at once.
///
/// The lock is an abstract socket, because a file would belong to the first user who ran the tests.
fn lock_block() -> (UnixListener, u16) {
    let start = std::process::id() % 1000;
    let blocks = (start..1000).chain(0..start);
    for first in blocks.map(|n| 10_000 + u16::try_from(n).unwrap() * BLOCK) {
        let name = SocketAddr::from_abstract_name(format!("runbook-test-ports-{first}")).unwrap();
        if let Ok(lock) = UnixListener::bind_addr(&name) {
            return (lock, first);
        }
    }
    panic!("all ports are in use by tests");
}
