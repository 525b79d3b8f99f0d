//! Reads JSON files, which may have comments and trailing commas.
//!
//! We don't parse into `serde_json::Value`, because it hides duplicate keys and rounds large
//! numbers. We only use `jsonc_parser` to find the comments and commas, because its parser accepts
//! invalid JSON, and would read `[01]` as `[0, 1]`.

use std::cell::Cell;
use std::fmt;
use std::io::{self, Read};

use jsonc_parser::tokens::Token;
use jsonc_parser::{Scanner, ScannerOptions};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use super::number;
use super::tree::{Entry, Lines, Node, SyntaxError};

/// Acts as both the parser's input and its visitor. The parser doesn't buffer, so `offset` is its
/// current position.
struct Source<'a> {
    text: &'a [u8],
    lines: Lines,
    offset: Cell<usize>,
}

pub(super) fn read(text: &str) -> Result<Node, SyntaxError> {
    let json = standard_json(text);
    if json.trim_ascii().is_empty() {
        return Ok(Node::Scalar(Value::Null));
    }
    let source = &Source {
        text: &json,
        lines: Lines::new(text),
        offset: Cell::new(0),
    };
    let mut parser = serde_json::Deserializer::from_reader(source);
    source
        .deserialize(&mut parser)
        .and_then(|node| parser.end().map(|()| node))
        .map_err(|error| SyntaxError::new(error.line(), error))
}

/// Replaces comments and trailing commas with spaces, so that everything else keeps its position.
fn standard_json(text: &str) -> Vec<u8> {
    let mut json = text.as_bytes().to_vec();
    let mut scanner = Scanner::new(text, &ScannerOptions::default());
    let mut is_after_value = false;
    let mut comma = None;
    // If the scanner fails, the parser will too, and its message says what it expected.
    while let Ok(Some(token)) = scanner.scan() {
        let range = scanner.token_start()..scanner.token_end();
        if matches!(token, Token::CommentLine(_) | Token::CommentBlock(_)) {
            let comment = json[range].iter_mut().filter(|byte| **byte != b'\n');
            comment.for_each(|byte| *byte = b' ');
            continue;
        }
        if let (Token::CloseBrace | Token::CloseBracket, Some(offset)) = (&token, comma) {
            json[offset] = b' ';
        }
        comma = (token == Token::Comma && is_after_value).then_some(range.start);
        is_after_value = !matches!(token, Token::OpenBrace | Token::OpenBracket | Token::Comma);
    }
    json
}

impl Source<'_> {
    /// Returns the spelling of the number that we just read.
    fn last_number(&self) -> &str {
        let is_in_number = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
        // The parser has already consumed one byte past the number, if there is one.
        let mut runs = self.text[..self.offset.get()].rsplit(|byte| !is_in_number(byte));
        let number = runs.find(|run| !run.is_empty()).unwrap_or_default();
        str::from_utf8(number).unwrap_or_default()
    }
}

impl Read for &Source<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (&self.text[self.offset.get()..]).read(buffer)?;
        self.offset.set(self.offset.get() + length);
        Ok(length)
    }
}

impl<'de> DeserializeSeed<'de> for &Source<'_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &Source<'_> {
    type Value = Node;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Scalar(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Node, E> {
        number::from_decimal(self.last_number()).map_err(E::custom)?;
        Ok(Node::Scalar(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Node, A::Error> {
        let mut nodes = Vec::new();
        while let Some(node) = array.next_element_seed(self)? {
            nodes.push(node);
        }
        Ok(Node::Sequence(nodes))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Node, A::Error> {
        let mut entries = Vec::new();
        while let Some(key) = object.next_key()? {
            let line = self.lines.at(self.offset.get());
            let node = object.next_value_seed(self)?;
            entries.push(Entry { key, line, node });
        }
        Ok(Node::Mapping(entries))
    }
}
