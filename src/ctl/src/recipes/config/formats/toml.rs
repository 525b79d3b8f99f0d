//! Reads TOML files. Dates, `inf`, and `nan` have no JSON equivalent, so they become strings.

use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::number;
use super::tree::{Entry, Lines, Node, SyntaxError};

pub(super) fn read(text: &str) -> Result<Node, SyntaxError> {
    let lines = Lines::new(text);
    let table = DeTable::parse(text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        SyntaxError::new(lines.at(offset), error.message())
    })?;
    mapping(table.get_ref(), &lines)
}

fn mapping(table: &DeTable<'_>, lines: &Lines) -> Result<Node, SyntaxError> {
    let mut entries = Vec::new();
    for (key, value) in table {
        entries.push(Entry {
            key: key.get_ref().to_string(),
            line: lines.at(key.span().start),
            node: node(value, lines)?,
        });
    }
    Ok(Node::Mapping(entries))
}

fn node(value: &Spanned<DeValue<'_>>, lines: &Lines) -> Result<Node, SyntaxError> {
    let line = lines.at(value.span().start);
    let scalar: Value = match value.get_ref() {
        DeValue::Table(table) => return mapping(table, lines),
        DeValue::Array(array) => {
            let nodes = array.iter().map(|value| node(value, lines));
            return nodes.collect::<Result<_, _>>().map(Node::Sequence);
        }
        DeValue::String(text) => text.to_string().into(),
        DeValue::Boolean(boolean) => (*boolean).into(),
        DeValue::Datetime(time) => time.to_string().into(),
        DeValue::Integer(integer) => i64::from_str_radix(integer.as_str(), integer.radix())
            .map_err(|error| SyntaxError::new(line, error))?
            .into(),
        DeValue::Float(float) => match float.as_str() {
            text if text.ends_with("inf") || text.ends_with("nan") => text.into(),
            text => number::from_decimal(text).map_err(|reason| SyntaxError::new(line, reason))?,
        },
    };
    Ok(Node::Scalar(scalar))
}
