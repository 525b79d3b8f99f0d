//! Implements the `txn` command.
//!
//! The command reads three lists from stdin, each ending with a blank line: the comparisons, the
//! requests to run on success, and the requests to run on failure.

use std::io::{BufRead, IsTerminal, read_to_string, stdin};

use bytes::Bytes;
use clap::{FromArgMatches, Subcommand};
use etcd_client::pb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_client::pb::{Compare, RequestOp};
use etcd_client::request;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Del, Get, Put, Txn, parsed};
use crate::keys::{get, put};
use crate::number::signed;
use crate::shell_words::{first_word, split, split_once, unquote};
use crate::show::go_format::quoted;
use crate::stdout::write;

/// A request in one of the transaction's branches, parsed from a single line of input.
#[derive(Debug, Subcommand)]
enum Op {
    Get(Get),
    Put(Put),
    Del(Del),
}

pub(crate) async fn txn(context: &Context, flags: &Txn) -> Result<(), Exit> {
    if !flags.words.is_empty() {
        return Err(Exit::bad_args("txn command does not accept argument"));
    }
    let prompt = |text: &str| {
        if flags.interactive {
            write(text.as_bytes())
        } else {
            Ok(())
        }
    };
    prompt("compares:\n")?;
    let compares = lines(|line| {
        let compared = compare(line)?;
        match text_after_comparison(line) {
            Some(rest @ [_, ..]) if !context.is_etcdctl => Err(Exit::invalid_input(format!(
                "unexpected {} after a comparison; put each comparison on its own line",
                quoted(rest.trim_ascii_start())
            ))),
            _ => Ok(compared),
        }
    })?;
    prompt("success requests (get, put, del):\n")?;
    let success = lines(|line| op(context, line))?;
    prompt("failure requests (get, put, del):\n")?;
    let failure = lines(|line| op(context, line))?;
    if !context.is_etcdctl && !flags.interactive && !stdin().is_terminal() {
        let rest =
            read_to_string(stdin()).map_err(|error| Exit::invalid_input(error.to_string()))?;
        if let Some(line) = rest.trim_start().lines().next() {
            return Err(Exit::invalid_input(format!(
                "unexpected {} after the failure requests; a blank line ends each of the three \
                 sections, so remove any extra ones",
                quoted(line.as_bytes())
            )));
        }
    }
    context.out.show_message(
        &context
            .client()?
            .txn(request::txn(compares, success, failure))
            .await?,
    )
}

fn lines<T>(parse: impl Fn(&[u8]) -> Result<T, Exit>) -> Result<Vec<T>, Exit> {
    let mut found = Vec::new();
    loop {
        let mut line = Vec::new();
        let read = stdin().lock().read_until(b'\n', &mut line);
        read.map_err(|error| Exit::invalid_input(error.to_string()))?;
        if !line.ends_with(b"\n") {
            return Err(Exit::invalid_input("EOF"));
        }
        match line.trim_ascii() {
            [] => return Ok(found),
            line => found.push(parse(line)?),
        }
    }
}

fn op(context: &Context, input: &[u8]) -> Result<RequestOp, Exit> {
    let line = String::from_utf8_lossy(input);
    let words =
        split(input).ok_or_else(|| Exit::invalid_input(format!("invalid txn request: {line}")))?;
    if words.len() < 2 {
        return Err(Exit::invalid_input(format!(
            "invalid txn compare request: {line}"
        )));
    }
    let op = parsed(
        Op::augment_subcommands(clap::Command::new("txn").no_binary_name(true)),
        &words,
    );
    match op
        .and_then(|op| Op::from_arg_matches(&op))
        .map_err(|_| Exit::invalid_input(format!("invalid txn request: {line}")))?
    {
        Op::Get(flags) => get::request(&flags).map(request::then_range),
        Op::Put(flags) => put::request(context, &flags).map(request::then_put),
        Op::Del(flags) if flags.in_parts => Err(Exit::invalid_input(
            "--in-parts can't be used in a transaction because it isn't atomic; run \"del \
             --in-parts\" separately",
        )),
        Op::Del(flags) => put::del_request(context, &flags).map(request::then_delete),
    }
}

/// Returns whatever follows a comparison's value. etcdctl ignores this text, even if it's a second
/// condition.
fn text_after_comparison(input: &[u8]) -> Option<&[u8]> {
    let (_, after_key) = unquote(split_once(input, b'(')?.1)?;
    let (_, value) = first_word(after_key.strip_prefix(b")")?.trim_ascii_start());
    Some(unquote(value.trim_ascii_start())?.1)
}

/// Parses a comparison of the form `TARGET("KEY") OPERATOR "VALUE"`.
pub(crate) fn compare(input: &[u8]) -> Result<Compare, Exit> {
    let line = String::from_utf8_lossy(input);
    let (target, tail) = split_once(input, b'(')
        .ok_or_else(|| Exit::invalid_input(format!("malformed comparison: {line}")))?;
    let target = String::from_utf8_lossy(target);
    let mut key = Vec::new();
    let mut operator = String::new();
    let mut value = Vec::new();
    let mut parse = || {
        let rest;
        (key, rest) = unquote(tail)?;
        let rest = rest.strip_prefix(b")")?.trim_ascii_start();
        let (word, rest) = first_word(rest);
        operator = String::from_utf8_lossy(word).into_owned();
        value = unquote(rest.trim_ascii_start())?.0;
        Some(())
    };
    if parse().is_none() {
        // Show the parts that we managed to parse before the error.
        let key = quoted(&key);
        let value = quoted(&value);
        let got = format!("malformed comparison: {line}; got {target}({key}) {operator} {value}");
        return Err(Exit::invalid_input(got));
    }
    let number = |base| {
        signed(&String::from_utf8_lossy(&value), base)
            .map_err(|_| Exit::invalid_input(format!("invalid txn compare request: {line}")))
    };
    let (target, operand) = match target.as_ref() {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(number(10)?),
        ),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => (
            CompareTarget::Value,
            TargetUnion::Value(Bytes::from(value.clone())),
        ),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        unknown => {
            return Err(Exit::invalid_input(format!(
                "malformed comparison: {line} (unknown target {unknown})"
            )));
        }
    };
    let result = match operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        _ => {
            return Err(Exit::invalid_input(format!(
                "malformed comparison: {line} (unknown operator {operator})"
            )));
        }
    };
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(operand),
        range_end: Bytes::new(),
    })
}
