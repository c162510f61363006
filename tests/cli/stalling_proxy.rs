//! A network that stalls in the middle of each upload.

use std::io::{self, Read as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::spawn;
use std::time::Duration;

/// More than all requests without a snapshot have.
const BYTES_BEFORE_STALL: u64 = 100_000;

pub struct StallingProxy {
    pub url: String,
    stalls: Receiver<Sender<()>>,
}

impl StallingProxy {
    pub fn to(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (report, stalls) = channel();
        spawn(move || {
            for client in listener.incoming() {
                let report = report.clone();
                spawn(move || forward(client?, port, &report));
            }
        });
        Self { url, stalls }
    }

    /// Waits until an upload stalls. Send to let it continue; drop to cut its connection.
    pub fn next_stall(&self) -> Sender<()> {
        self.stalls.recv_timeout(Duration::from_secs(120)).unwrap()
    }
}

fn forward(mut client: TcpStream, port: u16, report: &Sender<Sender<()>>) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    let mut from = server.try_clone()?;
    let mut to = client.try_clone()?;
    spawn(move || io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Both)));
    if io::copy(&mut (&client).take(BYTES_BEFORE_STALL), &mut server)? == BYTES_BEFORE_STALL {
        let (release, released) = channel();
        if report.send(release).is_ok() && released.recv().is_ok() {
            io::copy(&mut client, &mut server)?;
        }
    }
    server.shutdown(Shutdown::Both)
}
