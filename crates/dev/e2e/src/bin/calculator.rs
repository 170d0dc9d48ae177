//! A calculator for tests of several services: `GET /sum?a=1&b=2` returns 3, computed once and then read from redis.
//!
//! It listens on port 8080. `REDIS` contains the address of redis as `host:port`. The response header `Cache` shows
//! whether the result came from redis.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

/// Time limit for redis and for the client.
const LIMIT: Duration = Duration::from_secs(5);
/// Maximum length of a line from either of them.
const MAX_LINE: u64 = 8 << 10;

fn line(stream: &mut impl BufRead) -> std::io::Result<String> {
    let mut text = String::new();
    stream.take(MAX_LINE).read_line(&mut text)?;
    Ok(text.trim_end().to_owned())
}

/// Sends a command to redis and returns the value of the response, if it has one.
fn ask(words: &[&str]) -> std::io::Result<Option<String>> {
    let store = std::env::var("REDIS").unwrap_or_else(|_| "redis:6379".to_owned());
    let mut stream = TcpStream::connect(&store)?;
    stream.set_read_timeout(Some(LIMIT))?;
    let mut command = format!("*{}\r\n", words.len());
    for word in words {
        command += &format!("${}\r\n{word}\r\n", word.len());
    }
    stream.write_all(command.as_bytes())?;
    let mut answer = BufReader::new(stream);
    let head = line(&mut answer)?;
    match head.split_at_checked(1) {
        Some(("$", "-1")) => Ok(None),
        Some(("$", _)) => line(&mut answer).map(Some),
        Some(("+", text)) => Ok(Some(text.to_owned())),
        _ => Err(std::io::Error::other(format!("{store} answered {head:?}"))),
    }
}

/// Returns the value of a query parameter.
fn parameter(query: &str, name: &str) -> Option<i64> {
    query.split('&').find_map(|p| p.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}

/// Returns the status, the value of the `Cache` header, and the response text.
fn answer(target: &str) -> (&'static str, &'static str, String) {
    let numbers = target.strip_prefix("/sum?").and_then(|q| parameter(q, "a").zip(parameter(q, "b")));
    let Some(sum) = numbers.and_then(|(a, b)| a.checked_add(b)) else {
        return ("400 Bad Request", "none", "ask for /sum?a=1&b=2".to_owned());
    };
    let cached = || -> std::io::Result<(&'static str, String)> {
        if let Some(known) = ask(&["GET", target])? {
            return Ok(("hit", known));
        }
        let _ = ask(&["SET", target, &sum.to_string()])?;
        Ok(("miss", sum.to_string()))
    };
    match cached() {
        Ok((cache, text)) => ("200 OK", cache, text),
        Err(e) => ("503 Service Unavailable", "none", format!("no store: {e}")),
    }
}

fn serve(mut stream: TcpStream) -> std::io::Result<()> {
    stream.set_read_timeout(Some(LIMIT))?;
    let mut request = BufReader::new(stream.try_clone()?);
    let first = line(&mut request)?;
    while !line(&mut request)?.is_empty() {}
    let (status, cache, text) = answer(first.split(' ').nth(1).unwrap_or_default());
    println!("{first} {status} {cache}");
    let length = text.len() + 1;
    write!(stream, "HTTP/1.1 {status}\r\nCache: {cache}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{text}\n")
}

fn main() -> std::io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", 8080))?;
    println!("calculator listens on port 8080");
    for stream in listener.incoming().flatten() {
        std::thread::spawn(move || {
            if let Err(e) = serve(stream) {
                println!("a client broke off: {e}");
            }
        });
    }
    Ok(())
}
