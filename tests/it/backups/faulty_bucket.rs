//! Serves a minimal S3 bucket from memory, with faults that a real server can't produce on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;

/// A bucket named `bucket` that doesn't implement `DeleteObjects`.
pub(super) struct FaultyBucket {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

pub(super) struct Request {
    pub(super) method: String,
    /// The object's key, or the prefix if this is a listing.
    pub(super) key: String,
    pub(super) query: BTreeMap<String, String>,
    pub(super) headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

pub(super) enum Fault {
    /// Replies with this status and body instead of executing the request.
    Reject(u16, String),
    /// Executes the request, but replies with an error that clients don't retry.
    LoseReply,
}

type Rule = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    uploads: BTreeMap<String, Vec<u8>>,
    rule: Option<Rule>,
}

/// A status, any extra header lines, and a body.
struct Reply(u16, String, Vec<u8>);

impl Fault {
    pub(super) fn error(status: u16, code: &str) -> Self {
        Self::Reject(status, format!("<Error><Code>{code}</Code></Error>"))
    }
}

impl FaultyBucket {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let bucket = Self {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            state: Arc::default(),
        };
        let state = Arc::clone(&bucket.state);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // A member may be stopped in the middle of a request.
                let _ = serve(&client, &state);
            }
        });
        bucket
    }

    pub(super) fn variables(&self) -> [(&'static str, &str); 4] {
        [
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "key"),
        ]
    }

    /// Replaces the rule that decides which requests fail.
    pub(super) fn fail(&self, rule: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        self.state.lock().rule = Some(Box::new(rule));
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.state.lock().objects.keys().cloned().collect()
    }
}

fn serve(mut client: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let request = read_request(client).ok_or(io::ErrorKind::UnexpectedEof)?;
    let Reply(status, headers, body) = state.lock().answer(&request);
    write!(
        client,
        "HTTP/1.1 {status} -\r\nconnection: close\r\netag: \"1\"\r\n\
         last-modified: Fri, 01 Jan 2027 00:00:00 GMT\r\n{headers}content-length: {}\r\n\r\n",
        body.len()
    )?;
    client.write_all(if request.method == "HEAD" { &[] } else { &body })
}

fn read_request(client: &TcpStream) -> Option<Request> {
    let mut reader = BufReader::new(client);
    let mut lines = (&mut reader).lines().map_while(Result::ok);
    let first = lines.next()?;
    let (method, url) = first.strip_suffix(" HTTP/1.1")?.split_once(' ')?;
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let pair = |text: &str, separator| {
        let (name, value) = text.split_once(separator).unwrap_or((text, ""));
        let value = percent_decode_str(value.trim()).decode_utf8_lossy();
        (name.to_owned(), value.into_owned())
    };
    let query: BTreeMap<_, _> = query.split('&').map(|text| pair(text, '=')).collect();
    let headers = lines.take_while(|line| !line.is_empty());
    let headers: BTreeMap<_, _> = headers.map(|line| pair(&line, ':')).collect();
    let length = headers.get("content-length").map_or("0", String::as_str);
    let mut body = vec![0; length.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    let key = path.strip_prefix("/bucket")?.trim_start_matches('/');
    Some(Request {
        method: method.to_owned(),
        key: query.get("prefix").map_or(key, String::as_str).to_owned(),
        query,
        headers,
        body,
    })
}

impl State {
    fn answer(&mut self, request: &Request) -> Reply {
        match self.rule.as_mut().and_then(|rule| rule(request)) {
            None => self.execute(request),
            Some(Fault::Reject(status, body)) => reply(status, body),
            Some(Fault::LoseReply) => {
                self.execute(request);
                reply(400, "<Error><Code>LostReply</Code></Error>")
            }
        }
    }

    fn execute(&mut self, request: &Request) -> Reply {
        let key = request.key.clone();
        let has = |name| request.query.contains_key(name);
        match (request.method.as_str(), has("uploadId")) {
            ("GET", _) if has("list-type") => return self.list(&key),
            ("GET" | "HEAD", _) => return self.get(request),
            ("POST", false) if has("uploads") => {
                return reply(200, "<Upload><UploadId>1</UploadId></Upload>");
            }
            ("PUT", true) => self.uploads.entry(key).or_default().extend(&request.body),
            ("POST", true) => self.objects.extend(self.uploads.remove_entry(&key)),
            ("DELETE", true) => drop(self.uploads.remove(&key)),
            ("PUT", false) => drop(self.objects.insert(key, request.body.clone())),
            ("DELETE", false) => drop(self.objects.remove(&key)),
            _ => return reply(501, "<Error><Code>NotImplemented</Code></Error>"),
        }
        reply(200, "<Done><ETag>1</ETag></Done>")
    }

    fn list(&self, prefix: &str) -> Reply {
        let entry = |name: &str| match name.split_once('/') {
            Some((dir, _)) => {
                format!("<CommonPrefixes><Prefix>{prefix}{dir}/</Prefix></CommonPrefixes>")
            }
            None => format!(
                "<Contents><Key>{prefix}{name}</Key><Size>1</Size>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
            ),
        };
        let names = self
            .objects
            .keys()
            .filter_map(|key| key.strip_prefix(prefix));
        let entries: BTreeSet<_> = names.map(entry).collect();
        reply(200, format!("<List>{}</List>", String::from_iter(entries)))
    }

    fn get(&self, request: &Request) -> Reply {
        let Some(object) = self.objects.get(&request.key) else {
            return reply(404, "<Error><Code>NoSuchKey</Code></Error>");
        };
        let Some(range) = request.headers.get("range") else {
            return reply(200, object.clone());
        };
        let (first, last) = range["bytes=".len()..].split_once('-').expect("a range");
        let [first, last] = [first, last].map(|at| at.parse::<usize>().expect("an offset"));
        let last = last.min(object.len() - 1);
        let header = format!("content-range: bytes {first}-{last}/{}\r\n", object.len());
        Reply(206, header, object[first..=last].to_vec())
    }
}

fn reply(status: u16, body: impl Into<Vec<u8>>) -> Reply {
    Reply(status, String::new(), body.into())
}
