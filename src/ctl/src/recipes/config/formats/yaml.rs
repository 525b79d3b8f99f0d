//! Reads YAML 1.2 files, including merge keys (`<<`).
//!
//! A scalar only becomes a number if JSON would spell it the same way, so `0123` and `1.10` keep
//! their text. We work directly with parser events because serde hides a number's spelling.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Number, Value};
use serde_saphyr::granit_parser::{Event, Options, Parser, StrInput};

use super::number;
use super::tree::{Budget, DEPTH_MAX, Document, Entry, Node, SyntaxError, check_unique};

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// The line of the most recent event.
    line: usize,
    anchors: BTreeMap<usize, Node>,
    budget: Budget,
    omitted: Value,
}

/// Parses the documents in `text`, skipping empty ones.
///
/// If a key or element has no value, we use `omitted` as its value. Having no value isn't the same
/// as an explicit `null`.
pub(super) fn read(text: &str, omitted: Value) -> Result<Vec<Document>, SyntaxError> {
    let mut options = Options::default();
    // This matches libyaml and PyYAML.
    options.block_scalar_eof_without_line_feed = true;
    let mut reader = Reader {
        parser: Parser::new_from_str_with_options(text, options),
        line: 1,
        anchors: BTreeMap::new(),
        budget: Budget::new(),
        omitted,
    };
    let mut documents = Vec::new();
    while let Some(event) = reader.next_event()? {
        if event.is_node() && !is_omitted(&event) {
            let line = reader.line;
            match reader.node(&event)? {
                Node::Scalar(Value::Null) => {}
                node => documents.push((line, node)),
            }
        }
    }
    Ok(documents)
}

impl<'a> Reader<'a> {
    fn next_event(&mut self) -> Result<Option<Event<'a>>, SyntaxError> {
        let Some(next) = self.parser.next() else {
            return Ok(None);
        };
        let (event, span) =
            next.map_err(|error| SyntaxError::new(error.marker().line(), error.info()))?;
        self.line = span.start.line();
        Ok(Some(event))
    }

    /// Returns the first event of the next node, or `None` at the end of the collection.
    fn next_child(&mut self) -> Result<Option<Event<'a>>, SyntaxError> {
        Ok(self.next_event()?.filter(Event::is_node))
    }

    /// Reads the node that starts at `event`. The parser limits how deeply nodes can nest.
    fn node(&mut self, event: &Event<'_>) -> Result<Node, SyntaxError> {
        let line = self.line;
        let error = |reason: &str| SyntaxError::new(line, reason);
        let too_large = || error("YAML aliases expand beyond the limit");
        if let Some(tag) = event.tag().filter(|tag| !tag.is_yaml_core_schema()) {
            return Err(error(&format!("unsupported tag {}", tag.original())));
        }
        let node = match event {
            Event::SequenceStart { .. } => self.sequence()?,
            Event::MappingStart { .. } => self.mapping()?,
            Event::Alias { anchor_id, .. } => {
                let anchored = self.anchors.get(anchor_id);
                let anchored = anchored.ok_or_else(|| error("alias refers to itself"))?;
                return copy(anchored, DEPTH_MAX, &mut self.budget).ok_or_else(too_large);
            }
            _ if is_omitted(event) => Node::Scalar(self.omitted.clone()),
            _ => scalar(event, line).map_err(|reason| error(&reason))?,
        };
        if let Some(id) = event.anchor_id() {
            let anchored = copy(&node, DEPTH_MAX, &mut self.budget).ok_or_else(too_large)?;
            self.anchors.insert(id, anchored);
        }
        Ok(node)
    }

    fn sequence(&mut self) -> Result<Node, SyntaxError> {
        let mut nodes = Vec::new();
        while let Some(event) = self.next_child()? {
            nodes.push(self.node(&event)?);
        }
        Ok(Node::Sequence(nodes))
    }

    fn mapping(&mut self) -> Result<Node, SyntaxError> {
        let mut entries = Vec::new();
        let mut inherited = Vec::new();
        while let Some(event) = self.next_child()? {
            let line = self.line;
            let key = match (self.node(&event)?, event.scalar()) {
                (_, Some((text, _))) => text.to_owned(),
                (Node::Scalar(Value::String(text)) | Node::Numeral { text, .. }, None) => text,
                (_, None) => return Err(SyntaxError::new(line, "mapping keys must be scalars")),
            };
            let value = self.next_child()?;
            let value = value.ok_or_else(|| SyntaxError::new(line, "key is missing a value"))?;
            let node = self.node(&value)?;
            if key == "<<" && event.scalar().is_some_and(|(_, style)| style.is_plain()) {
                inherit(&mut inherited, node, line)?;
            } else {
                entries.push(Entry { key, line, node });
            }
        }
        // The mapping's own keys take precedence, followed by those of the earliest merged mapping.
        let mut keys: BTreeSet<String> = entries.iter().map(|entry| entry.key.clone()).collect();
        inherited.retain(|entry| keys.insert(entry.key.clone()));
        entries.append(&mut inherited);
        Ok(Node::Mapping(entries))
    }
}

/// Collects the entries from a merge key's value.
fn inherit(inherited: &mut Vec<Entry>, node: Node, line: usize) -> Result<(), SyntaxError> {
    match node {
        Node::Mapping(entries) => {
            check_unique(&entries)?;
            inherited.extend(entries);
            Ok(())
        }
        Node::Sequence(nodes) => nodes
            .into_iter()
            .try_for_each(|node| inherit(inherited, node, line)),
        Node::Scalar(_) | Node::Numeral { .. } => Err(SyntaxError::new(
            line,
            "only mappings can be merged with <<",
        )),
    }
}

fn is_omitted(event: &Event<'_>) -> bool {
    event.tag().is_none() && event.scalar().is_some_and(|(_, style)| style.is_omitted())
}

fn scalar(event: &Event<'_>, line: usize) -> Result<Node, String> {
    let mismatch = "value doesn't match its YAML tag";
    let (text, style) = event.scalar().ok_or(mismatch)?;
    let value = match event.tag().and_then(|tag| tag.core_suffix()) {
        None if style.is_plain() => match plain_scalar(text) {
            Value::String(text) if number::is_yaml(&text) => {
                return Ok(Node::Numeral { text, line });
            }
            value => Some(value),
        },
        None | Some("str") => Some(text.into()),
        Some("int") => text.parse::<i64>().ok().map(Value::from),
        Some("float") if number::is_yaml(text) => {
            // Without a fraction or an exponent, we would only check that it fits in an integer.
            let suffix = if text.contains(['.', 'e', 'E']) {
                ""
            } else {
                ".0"
            };
            Some(number::from_decimal(&format!("{text}{suffix}"))?)
        }
        Some("bool") => plain_scalar(text).as_bool().map(Value::from),
        Some("null") => Some(plain_scalar(text)).filter(Value::is_null),
        Some(_) => None,
    };
    Ok(Node::Scalar(value.ok_or(mismatch)?))
}

fn plain_scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ => match text.parse::<Number>() {
            Ok(number) if is_written_as(&number, text) => number.into(),
            _ => text.into(),
        },
    }
}

fn is_written_as(number: &Number, text: &str) -> bool {
    // serde_json prints 0.000001 in exponent form.
    let is_decimal = |float: f64| text.contains('.') && float.to_string() == text;
    // YAML emitters write 1e-7 as 1.0e-7, because YAML 1.1 requires that form.
    number.to_string() == text.replace(".0e", "e") || number.as_f64().is_some_and(is_decimal)
}

/// Copies a node. Returns `None` if it's nested deeper than `depth` or is larger than `budget`
/// allows.
fn copy(node: &Node, depth: usize, budget: &mut Budget) -> Option<Node> {
    let depth = depth.checked_sub(1)?;
    budget.spend(match node {
        Node::Scalar(Value::String(text)) | Node::Numeral { text, .. } => text.len(),
        Node::Scalar(_) | Node::Sequence(_) => 0,
        Node::Mapping(entries) => entries.iter().map(|entry| entry.key.len()).sum(),
    })?;
    Some(match node {
        Node::Scalar(value) => Node::Scalar(value.clone()),
        Node::Numeral { text, line } => Node::Numeral {
            text: text.clone(),
            line: *line,
        },
        Node::Sequence(nodes) => {
            let copies = nodes.iter().map(|node| copy(node, depth, budget));
            Node::Sequence(copies.collect::<Option<_>>()?)
        }
        Node::Mapping(entries) => {
            let copies = entries.iter().map(|entry| {
                Some(Entry {
                    key: entry.key.clone(),
                    line: entry.line,
                    node: copy(&entry.node, depth, budget)?,
                })
            });
            Node::Mapping(copies.collect::<Option<_>>()?)
        }
    })
}
