//! Just enough of S3, in memory, for the gate, which has no real server. It has one bucket, `lab`,
//! and checks no signatures.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::spawn;

use jiff::Timestamp;

pub const SECRET_KEY: &str = "canary-of-the-fake";

#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// Refuses requests with this method and this text in their URL.
    Denies(&'static str, &'static str),
    /// Objects with this text in their name can't be read.
    Archived(String),
    /// Writes need a checksum and a condition, as with Object Lock and a strict bucket policy.
    Strict,
    IgnoresConditions,
    /// Listings are empty, as if other machines had written all objects a moment later.
    ListsNothing,
}

struct Request {
    method: String,
    key: String,
    query: String,
    /// In lower case.
    headers: String,
    body: Vec<u8>,
}

impl Request {
    fn read(client: &TcpStream) -> io::Result<Self> {
        let mut reader = BufReader::new(client);
        let mut first = String::new();
        reader.read_line(&mut first)?;
        let mut words = first.split(' ');
        let method = words.next().unwrap_or_default();
        let target = words.next().ok_or(io::ErrorKind::UnexpectedEof)?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));

        let lines = reader.by_ref().lines().map_while(Result::ok);
        let lines: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let headers = lines.join("\n").to_lowercase();
        let length = headers.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0_u8; length.map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body)?;
        Ok(Self {
            method: method.to_owned(),
            key: path.strip_prefix("/lab/").unwrap_or_default().to_owned(),
            query: query.replace("%2F", "/"),
            headers,
            body,
        })
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs =
            self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find(|pair| pair.0 == name).map(|pair| pair.1)
    }

    /// Whether the object exists afterwards.
    fn creates(&self) -> bool {
        let method = if self.parameter("uploadId").is_some() { "POST" } else { "PUT" };
        self.method == method
    }

    fn is_conditional(&self) -> bool {
        self.headers.contains("if-none-match:")
    }

    /// The error code with which the rule refuses this request.
    fn refusal(&self, rule: &Rule) -> Option<&'static str> {
        let url = format!("{}?{}", self.key, self.query);
        match rule {
            Rule::Denies(method, text) => {
                (self.method == *method && url.contains(*text)).then_some("AccessDenied")
            }
            Rule::Archived(name) => (self.method == "GET" && self.key.contains(name.as_str()))
                .then_some("InvalidObjectState"),
            Rule::Strict => {
                let lacks_checksum =
                    self.method == "PUT" && !self.headers.contains("x-amz-checksum-sha256:");
                let lacks_condition = self.creates() && !self.is_conditional();
                (lacks_checksum || lacks_condition).then_some("AccessDenied")
            }
            Rule::IgnoresConditions | Rule::ListsNothing => None,
        }
    }
}

/// The status and the body.
type Response = (u16, Vec<u8>);

fn error(status: u16, code: &str) -> Response {
    let text = format!("<Error><Code>{code}</Code><Message>refused</Message></Error>");
    (status, text.into_bytes())
}

#[derive(Default)]
struct Bucket {
    rules: Vec<Rule>,
    objects: BTreeMap<String, (Timestamp, Vec<u8>)>,
    /// The parts of unfinished uploads, by key and number.
    uploads: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
}

impl Bucket {
    fn respond(&mut self, request: &Request) -> Response {
        if let Some(code) = self.rules.iter().find_map(|rule| request.refusal(rule)) {
            return error(403, code);
        }
        let key = request.key.clone();
        let checks = request.is_conditional() && !self.rules.contains(&Rule::IgnoresConditions);
        if checks && request.creates() && self.objects.contains_key(&key) {
            return error(412, "PreconditionFailed");
        }

        let is_in_parts = request.parameter("uploadId").is_some();
        let text = match (request.method.as_str(), is_in_parts) {
            ("GET", _) if request.parameter("list-type").is_some() => self.list(request),
            ("GET" | "HEAD", _) => {
                return match self.objects.get(&key) {
                    Some((_, content)) => (200, content.clone()),
                    None => error(404, "NoSuchKey"),
                };
            }
            ("PUT", false) => {
                self.objects.insert(key, (Timestamp::now(), request.body.clone()));
                String::new()
            }
            ("DELETE", false) => {
                self.objects.remove(&key);
                String::new()
            }
            ("POST", false) => "<Result><UploadId>1</UploadId></Result>".to_owned(),
            ("PUT", true) => {
                let number: u32 = request.parameter("partNumber").unwrap().parse().unwrap();
                self.uploads.entry(key).or_default().insert(number, request.body.clone());
                String::new()
            }
            ("POST", true) => {
                let parts: Vec<Vec<u8>> =
                    self.uploads.remove(&key).unwrap().into_values().collect();
                self.objects.insert(key, (Timestamp::now(), parts.concat()));
                "<Result><ETag>1</ETag></Result>".to_owned()
            }
            ("DELETE", true) => {
                self.uploads.remove(&key);
                String::new()
            }
            _ => return error(405, "MethodNotAllowed"),
        };
        (200, text.into_bytes())
    }

    fn list(&self, request: &Request) -> String {
        let prefix = request.parameter("prefix").unwrap_or_default();
        let is_delimited = request.parameter("delimiter").is_some();
        let is_hidden = self.rules.contains(&Rule::ListsNothing);
        let mut entries = BTreeSet::new();
        for (key, (time, content)) in &self.objects {
            if is_hidden || !key.starts_with(prefix) {
                continue;
            }
            let size = content.len();
            entries.insert(match key[prefix.len()..].split_once('/') {
                Some((name, _)) if is_delimited => {
                    format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                }
                _ => format!(
                    "<Contents><Key>{key}</Key><Size>{size}</Size>\
                     <LastModified>{time}</LastModified></Contents>"
                ),
            });
        }
        let entries: String = entries.into_iter().collect();
        format!("<ListBucketResult>{entries}</ListBucketResult>")
    }
}

/// One request for each connection.
fn serve(mut client: &TcpStream, bucket: &Mutex<Bucket>) -> io::Result<()> {
    let request = Request::read(client)?;
    let (status, body) = bucket.lock().unwrap().respond(&request);
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} -\r\nConnection: close\r\nETag: \"1\"\r\nContent-Length: {length}\r\n\r\n"
    );
    client.write_all(head.as_bytes())?;
    if request.method != "HEAD" {
        client.write_all(&body)?;
    }
    Ok(())
}

pub struct FakeS3 {
    pub port: u16,
    bucket: Arc<Mutex<Bucket>>,
}

impl FakeS3 {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let bucket = Arc::<Mutex<Bucket>>::default();
        let shared = Arc::clone(&bucket);
        spawn(move || {
            for client in listener.incoming() {
                let bucket = Arc::clone(&shared);
                spawn(move || serve(&client?, &bucket));
            }
        });
        Self { port, bucket }
    }

    /// Writes an AWS configuration file whose default profile uses this server.
    pub fn write_config(&self, path: &Path) {
        let text = format!(
            "[default]\nregion = us-east-1\nendpoint_url = http://127.0.0.1:{}\n\
             aws_access_key_id = key\naws_secret_access_key = {SECRET_KEY}\n",
            self.port
        );
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Replaces the earlier rules.
    pub fn enforce(&self, rules: &[Rule]) {
        self.bucket.lock().unwrap().rules = rules.to_vec();
    }

    /// Adds an empty object that was written at this time.
    pub fn insert(&self, key: &str, time: Timestamp) {
        self.bucket.lock().unwrap().objects.insert(key.to_owned(), (time, Vec::new()));
    }

    pub fn has(&self, key: &str) -> bool {
        self.bucket.lock().unwrap().objects.contains_key(key)
    }

    pub fn has_unfinished_uploads(&self) -> bool {
        !self.bucket.lock().unwrap().uploads.is_empty()
    }
}
