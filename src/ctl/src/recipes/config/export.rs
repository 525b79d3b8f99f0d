//! Writes values in the formats of `config get --format`.
//!
//! No format can hold every configuration. Instead of predicting what each one loses, we read the
//! output back the way `config apply` would, and fail unless we get the same values. An `env`
//! export holds the variables that `config exec` would set, so that's what it's compared with.

use std::path::Path;

use serde_json::Value;

use crate::flags::ConfigFormat;
use crate::printable;
use crate::recipes::config::diff::type_of;
use crate::recipes::config::formats::{self, Values};
use crate::recipes::config::{secret_mark, variables};
use crate::recipes::rest::plain;

/// Whether the values being exported include any secrets.
#[derive(Clone, Copy)]
pub(super) enum Secrets {
    Included,
    Absent,
}

/// Serializes `values` with flat keys, or explains why the format can't reproduce them.
pub(super) fn write(
    values: Values,
    format: ConfigFormat,
    secrets: Secrets,
) -> Result<String, String> {
    let export = || {
        let values = match format {
            ConfigFormat::Env => as_variables(&values)?,
            ConfigFormat::Json | ConfigFormat::Yaml | ConfigFormat::Properties => values,
        };
        let text = serialize(&values, format, secrets)?;
        check_reads_back(&text, format, &values)?;
        Ok(text)
    };
    export().map_err(|reason: String| {
        printable::line(&format!(
            "can't export as {}: {reason}. To copy the configuration, use \"quorate config copy\". \
             To pass its values to a program, replace --format with -w json",
            extension(format)
        ))
    })
}

fn as_variables(values: &Values) -> Result<Values, String> {
    let names = variables::names(&values.keys().collect(), false, |_| true)?;
    let variable = |(name, key): (String, &String)| {
        let text = variables::text(key, &values[key])?;
        Ok((name, text.into()))
    };
    names.into_iter().map(variable).collect()
}

fn serialize(values: &Values, format: ConfigFormat, secrets: Secrets) -> Result<String, String> {
    let text: String = match format {
        ConfigFormat::Json => format!("{:#}", Value::from(values.clone())),
        ConfigFormat::Yaml => serde_saphyr::to_string(values).map_err(|error| error.to_string())?,
        ConfigFormat::Properties => values
            .iter()
            .map(|(key, value)| property_lines(key, value))
            .collect(),
        ConfigFormat::Env => values
            .iter()
            .map(|(name, value)| assignment(name, &plain(value)))
            .collect::<Result<_, _>>()?,
    };
    Ok(match (format, secrets) {
        (ConfigFormat::Json, Secrets::Included) => secret_mark::add_to_json(&text) + "\n",
        (ConfigFormat::Json, Secrets::Absent) => text + "\n",
        (_, Secrets::Included) => secret_mark::add_comment(&text),
        (_, Secrets::Absent) => text,
    })
}

/// Checks that `text` reads back as `values`. The error never quotes a value, which may be secret.
fn check_reads_back(text: &str, format: ConfigFormat, values: &Values) -> Result<(), String> {
    let name = format!("export.{}", extension(format));
    let read = formats::read_back(Path::new(&name), text).map_err(|exit| {
        let reason = exit.text.unwrap_or_default();
        format!("the output would be rejected when it's read back ({reason})")
    })?;
    let mut keys = values.keys().chain(read.keys());
    let Some(key) = keys.find(|key| read.get(*key) != values.get(*key)) else {
        return Ok(());
    };
    let types = [values, &read].map(|side| side.get(key).and_then(type_of));
    Err(match types {
        [Some("object"), None] => format!("the object {key} wouldn't read back as a single item"),
        [Some(_), None] => format!("{key} would be missing when it's read back"),
        [Some(old), Some(new)] if old != new => {
            format!("{key} would change type from {old} to {new} when it's read back")
        }
        _ => format!("{key} would read back with a different value"),
    })
}

const fn extension(format: ConfigFormat) -> &'static str {
    match format {
        ConfigFormat::Json => "json",
        ConfigFormat::Yaml => "yaml",
        ConfigFormat::Properties => "properties",
        ConfigFormat::Env => "env",
    }
}

/// Formats a value in ASCII, using Spring's binding keys, such as `routes[0].id`.
///
/// We don't use the library's writer because it emits `\u` escapes that aren't four digits long.
fn property_lines(key: &str, value: &Value) -> String {
    let text = match value {
        Value::Array(list) if !list.is_empty() => {
            let element =
                |(index, inner): (usize, &Value)| property_lines(&format!("{key}[{index}]"), inner);
            return list.iter().enumerate().map(element).collect();
        }
        Value::Object(map) if !map.is_empty() => {
            let member = |(name, inner): (&String, &Value)| {
                let separator = if name.starts_with('[') { "" } else { "." };
                property_lines(&format!("{key}{separator}{name}"), inner)
            };
            return map.iter().map(member).collect();
        }
        _ => escape_property(&plain(value), ""),
    };
    let leading = if text.starts_with(' ') { "\\" } else { "" };
    format!("{}={leading}{text}\n", escape_property(key, " :=#!"))
}

fn escape_property(text: &str, special: &str) -> String {
    let unit = |unit: u16| match char::from_u32(unit.into()) {
        Some('\n') => r"\n".to_owned(),
        Some(character) if character == '\\' || special.contains(character) => {
            format!("\\{character}")
        }
        Some(character @ ' '..='~') => character.to_string(),
        _ => format!("\\u{unit:04X}"),
    };
    text.encode_utf16().map(unit).collect()
}

/// Formats a line that a POSIX shell can source without expanding or executing anything.
///
/// We never use a backslash escape, because a shell removes the backslash and dotenv keeps it.
fn assignment(name: &str, value: &str) -> Result<String, String> {
    // A shell would treat the line as a command.
    if name.starts_with(|first: char| first.is_ascii_digit()) {
        return Err(format!("variable name {name} must not start with a digit"));
    }
    let is_safe =
        |character: char| character.is_ascii_alphanumeric() || "%+,-./:=@_".contains(character);
    let quote = if value.chars().all(is_safe) {
        ""
    } else if !value.contains('\'') {
        "'"
    } else if !value.contains(['\\', '"', '$', '`']) {
        "\""
    } else {
        return Err(format!(
            "{name} can't be quoted in a way that works for both shells and dotenv"
        ));
    };
    Ok(format!("{name}={quote}{value}{quote}\n"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use serde_json::json;

    use super::ConfigFormat::{Env, Json, Properties, Yaml};
    use super::*;

    fn export(values: &Value, format: ConfigFormat) -> Result<String, String> {
        write(values.as_object().unwrap().clone(), format, Secrets::Absent)
    }

    #[test]
    fn every_format_holds_awkward_text() {
        let hostile = " `id` $(id) \"a\" \\n\n#ü😀\u{1} ";
        let values = json!({"A": hostile, "B": "07", "C": "", "D": "null", "E": "it's\n"});
        for format in [Json, Yaml, Properties] {
            export(&values, format).unwrap();
        }
        let script = export(&values, Env).unwrap() + r#"printf %s "$A$E""#;
        let shell = Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(shell.stdout, format!("{hostile}it's\n").as_bytes());
    }

    #[test]
    fn json_and_yaml_hold_flags_lists_and_typed_values() {
        let values = json!({
            "new.cart": {"state": "ENABLED", "variants": {"v1.0": 0.1}, "defaultVariant": "v1.0"},
            "routes": [{"example.com": null}, []],
            "tags": {},
            "log": "INFO",
            "log.web": "DEBUG",
            "numbers": [1.0, 1e-7, 1e21, u64::MAX, i64::MIN, "1", "1.10"],
        });
        for format in [Json, Yaml] {
            export(&values, format).unwrap();
        }
    }

    #[test]
    fn properties_output_has_one_line_per_list_element() {
        let values = json!({"hosts": ["a", "b"], "r": [{"id": 1, "to": [["x"]]}]});
        assert_eq!(
            export(&values, Properties).unwrap(),
            "hosts[0]=a\nhosts[1]=b\nr[0].id=1\nr[0].to[0][0]=x\n"
        );
    }

    #[test]
    fn export_fails_and_names_the_key_if_a_value_would_change() {
        for (values, format, reason) in [
            (json!({"limits": {"eu": 1}}), Json, "the object limits"),
            (json!({"limits": {"eu": 1}}), Yaml, "the object limits"),
            (json!({"a": "", "a.b": 1}), Json, "a would be missing"),
            (json!({"a[0]": 1}), Yaml, "a[0] would be missing"),
            (json!({"a": "{cipher}0f"}), Json, "a has a {cipher}"),
            (json!({"a": "80"}), Properties, "from string to number"),
            (json!({"a": []}), Properties, "from array to string"),
            (json!({"a": {}}), Properties, "from object to string"),
            (json!({"a": [null]}), Properties, "a would read back with"),
            (json!({"pw": "pa$$w'rd"}), Env, "pw can't be quoted"),
            (json!({"a": "x\r\ny"}), Env, "a would read back with"),
            (json!({"a": "\0"}), Env, "a contains a NUL"),
            (json!({"1a": 1}), Env, "1a must not start"),
            (json!({"a.b": 1, "a-b": 1}), Env, "a-b and a.b both map"),
        ] {
            let error = export(&values, format).unwrap_err();
            assert!(error.contains(reason), "{values}: {error}");
        }
    }

    #[test]
    fn only_exports_with_secrets_are_marked() {
        let values = json!({"a": " \t \t \t", "z": "last\n\n"});
        for format in [Json, Yaml, Properties, Env] {
            let items = values.as_object().unwrap().clone();
            let marked = write(items, format, Secrets::Included).unwrap();
            assert!(secret_mark::check("file", &marked).is_err(), "{marked}");
            let unmarked = export(&values, format).unwrap();
            assert!(secret_mark::check("file", &unmarked).is_ok(), "{unmarked}");
        }
    }
}
