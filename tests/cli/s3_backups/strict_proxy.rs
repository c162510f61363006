//! Stands before the S3 server, enforces a provider's rule that the server lacks, and notes every
//! request.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::spawn;

use jiff::Timestamp;

use crate::s3::S3Server;

#[derive(Clone, Debug, Default)]
pub enum Rule {
    #[default]
    None,
    /// Default retention: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/object-lock-managing.html>
    NeedsChecksums,
    /// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes-enforce.html>
    NeedsConditions,
    /// Replacing an object needs the right to delete it:
    /// <https://cloud.google.com/storage/docs/access-control/iam-permissions>
    NeverOverwrites,
    /// <https://www.backblaze.com/docs/cloud-storage-s3-compatible-api> lists no conditional writes.
    RefusesConditions,
    /// A server that doesn't know a header ignores it: <https://www.rfc-editor.org/rfc/rfc9110#section-5.1>
    IgnoresConditions,
    /// Objects with this in their name: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/archived-objects.html>
    Archived(String),
    /// Lists this many older backups, too, in pages of 1,000; versitygw takes minutes for that many:
    /// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectsV2.html>
    OlderNames(usize),
}

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// Such as `lab/etcd/file`.
    pub key: String,
    query: String,
    /// In lower case.
    headers: String,
}

impl Request {
    pub fn is_listing(&self) -> bool {
        self.query.contains("list-type")
    }

    /// Whether the object exists afterwards.
    pub fn creates(&self) -> bool {
        let method = if self.query.contains("uploadId") { "POST" } else { "PUT" };
        self.method == method
    }
}

#[derive(Default)]
struct State {
    rule: Rule,
    requests: Vec<Request>,
}

pub struct StrictProxy {
    pub url: String,
    state: Arc<Mutex<State>>,
}

impl StrictProxy {
    pub fn before(server: &S3Server) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let port = server.port;
        let buckets = server.bucket("");
        spawn(move || {
            for client in listener.incoming() {
                let state = Arc::clone(&shared);
                let buckets: PathBuf = buckets.clone();
                spawn(move || serve(&client?, port, &buckets, &state));
            }
        });
        Self { url, state }
    }

    pub fn enforce(&self, rule: Rule) {
        self.state.lock().unwrap().rule = rule;
    }

    /// Those since the last call.
    pub fn requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.state.lock().unwrap().requests)
    }
}

/// One request for each connection.
fn serve(
    mut client: &TcpStream,
    port: u16,
    buckets: &Path,
    state: &Mutex<State>,
) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let Some((first, headers)) = head.split_first() else {
        return Ok(());
    };
    let words: Vec<&str> = first.split(' ').collect();
    // A client that takes this for its HTTP proxy sends the whole URL.
    let target = &words[1][words[1].find("/lab").unwrap()..];
    let (key, query) = target[1..].split_once('?').unwrap_or((&target[1..], ""));
    let request = Request {
        method: words[0].to_owned(),
        key: key.to_owned(),
        query: query.to_owned(),
        headers: headers.join("\n").to_lowercase(),
    };
    let mut lengths =
        request.headers.lines().filter_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; lengths.next().map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let rule = {
        let mut state = state.lock().unwrap();
        state.requests.push(request.clone());
        state.rule.clone()
    };
    let answer = match rule {
        Rule::OlderNames(count) if request.is_listing() => Some((200, page(count, query, buckets))),
        _ => apply(&rule, &request, &buckets.join(key)).map(|(status, code)| {
            (status, format!("<Error><Code>{code}</Code><Message>refused</Message></Error>"))
        }),
    };
    if let Some((status, text)) = answer {
        let length = text.len();
        return write!(
            client,
            "HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{text}"
        );
    }
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    let method = &request.method;
    let headers = headers.join("\r\n");
    let head = format!("{method} {target} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    server.write_all(&[head.as_bytes(), &body].concat())?;
    io::copy(&mut server, &mut client).map(drop)
}

fn page(count: usize, query: &str, buckets: &Path) -> String {
    let token = query.split('&').find_map(|part| part.strip_prefix("continuation-token="));
    let start = token.map_or(0, |token| token.parse().unwrap());
    let (names, next): (Vec<_>, _) = if start < count {
        let time = |hours| Timestamp::from_second(i64::try_from(hours).unwrap() * 3600).unwrap();
        let name = |hours| time(hours).strftime("%Y-%m-%dT%H-%M-%SZ-r1").to_string();
        let end = count.min(start + 1000);
        (
            (start..end).map(name).collect(),
            format!("<NextContinuationToken>{end}</NextContinuationToken>"),
        )
    } else {
        let real = fs::read_dir(buckets.join("lab/etcd/prod")).unwrap();
        let dirs = real.flatten().filter(|entry| entry.path().is_dir());
        (dirs.map(|dir| dir.file_name().into_string().unwrap()).collect(), String::new())
    };
    let prefix =
        |name| format!("<CommonPrefixes><Prefix>etcd/prod/{name}/</Prefix></CommonPrefixes>");
    format!(
        "<ListBucketResult>{}{next}</ListBucketResult>",
        String::from_iter(names.iter().map(prefix))
    )
}

/// Returns the status and the code of a refusal.
fn apply(rule: &Rule, request: &Request, file: &Path) -> Option<(u16, &'static str)> {
    let has = |header| request.headers.contains(header);
    let denied = (403, "AccessDenied");
    match rule {
        Rule::None | Rule::OlderNames(_) => None,
        Rule::NeedsChecksums => {
            let has_checksum = has("content-md5:") || has("x-amz-checksum-sha256:");
            (request.method == "PUT" && !has_checksum).then_some((400, "InvalidRequest"))
        }
        Rule::NeedsConditions => (request.creates() && !has("if-none-match:")).then_some(denied),
        Rule::NeverOverwrites => {
            ((request.creates() || request.method == "DELETE") && file.exists()).then_some(denied)
        }
        Rule::RefusesConditions => has("if-none-match:").then_some((501, "NotImplemented")),
        Rule::IgnoresConditions => {
            // The header is signed, so it can't be left out.
            if request.creates() && file.exists() {
                fs::remove_file(file).unwrap();
            }
            None
        }
        Rule::Archived(name) => (request.method == "GET" && request.key.contains(name))
            .then_some((403, "InvalidObjectState")),
    }
}
