//! Exports and imports as YAML. Both directions have limits, because a small input can expand to a
//! huge output.

use std::fmt;

use crate::error::Error;
use crate::transfer::{EXPORT_BYTES_MAX, Transfer};

/// Maximum number of values to which all aliases of a document expand.
const ALIASED_NODES_MAX: usize = 50_000;

/// Maximum number of bytes of text to which they expand.
const ALIASED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Maximum size of an export as YAML, in bytes.
const YAML_BYTES_MAX: usize = 2 * EXPORT_BYTES_MAX;

/// Parses an import. A large one can take seconds.
///
/// # Errors
///
/// [`Error::Syntax`] if the text is not a [`Transfer`], has merge keys (`<<`), or has aliases that
/// expand too far. The client must correct it.
pub fn read_yaml(text: &[u8]) -> Result<Transfer, Error> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_total_scalar_bytes: 2 * text.len() + ALIASED_BYTES_MAX,
            max_recorded_anchor_events: ALIASED_NODES_MAX,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: ALIASED_NODES_MAX },
        // The library copies a merged value at each level of its nesting, and no budget counts
        // these copies.
        merge_keys: serde_saphyr::MergeKeyPolicy::Error,
    };
    serde_saphyr::from_slice_with_options(text, options).map_err(|error| {
        let error = error.without_snippet();
        let location = error.location();
        Error::Syntax {
            detail: format!("the body is invalid: {error}"),
            line: location.and_then(|location| usize::try_from(location.line()).ok()),
            column: location.and_then(|location| usize::try_from(location.column()).ok()),
        }
    })
}

/// Writes an export.
///
/// # Errors
///
/// [`Error::ConfigTooLarge`] above 64 MiB, and [`Error::Internal`] if the serializer fails. The
/// client can export JSON instead.
pub fn write_yaml(transfer: &Transfer) -> Result<String, Error> {
    write_limited(transfer, YAML_BYTES_MAX)
}

fn write_limited(transfer: &Transfer, bytes_max: usize) -> Result<String, Error> {
    let mut yaml = YamlText {
        text: String::new(),
        bytes_max,
        is_too_long: false,
    };
    let written = serde_saphyr::to_fmt_writer(&mut yaml, transfer);
    if yaml.is_too_long {
        let detail = "the configuration has more than 64 MiB as YAML; export it as JSON";
        return Err(Error::ConfigTooLarge(detail.to_owned()));
    }
    let failure = |error| {
        Error::Internal(format!(
            "the configuration cannot be written as YAML: {error}"
        ))
    };
    written.map_err(failure)?;
    Ok(yaml.text)
}

/// Text of limited length. Indentation can make YAML a hundred times longer than JSON.
struct YamlText {
    text: String,
    bytes_max: usize,
    is_too_long: bool,
}

impl fmt::Write for YamlText {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        self.is_too_long = self.text.len() + part.len() > self.bytes_max;
        if self.is_too_long {
            return Err(fmt::Error);
        }
        self.text.push_str(part);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer(document: &str) -> Transfer {
        serde_json::from_str(document).unwrap()
    }

    fn json(transfer: &Transfer) -> String {
        serde_json::to_string(transfer).unwrap()
    }

    #[test]
    fn every_text_is_the_same_after_a_journey_in_yaml() {
        let keys = [
            "50", "no", "~", "null", "1e3", "a: b", "# c", "---", "- x", "ü", "a/b", "<<",
        ];
        let texts = [
            "",
            " a\n  b\n",
            "a\r\nb",
            "\n\n",
            "a\t\n\n\n",
            "ü\u{7}\u{2028}",
        ];
        for text in keys.iter().chain(&texts) {
            let item = serde_json::json!({"value": text, "content_type": "text/plain"});
            let items: serde_json::Value = keys
                .iter()
                .map(|key| ((*key).to_owned(), item.clone()))
                .collect();
            let schema = serde_json::json!({"properties": {"a": {
                "maximum": 1.5,
                "enum": [text, 7, null, true]
            }}});
            let values: serde_json::Value = keys.iter().map(|key| (*key, *text)).collect();
            let set = serde_json::json!({
                "app": "shop",
                "env": "1",
                "values": values,
                "items": items,
                "schema": schema
            });
            let sets = serde_json::json!({"sets": [set]});
            let sent = transfer(&sets.to_string());
            let yaml = write_yaml(&sent).unwrap();
            assert_eq!(
                json(&read_yaml(yaml.as_bytes()).unwrap()),
                json(&sent),
                "{yaml}"
            );
        }
    }

    #[test]
    fn a_file_is_easy_to_read() {
        let sent = transfer(
            r#"{"sets": [{"app": "shop", "env": "prod", "values": {"motd": "a\nb\n", "pool.size": 50}}]}"#,
        );
        let yaml = write_yaml(&sent).unwrap();
        assert!(
            yaml.contains("motd: |\n") && yaml.contains("pool.size: 50\n") && !yaml.contains("\\n"),
            "{yaml}"
        );
    }

    #[test]
    fn aliases_expand_to_a_bounded_amount() {
        let few = "sets:\n- {app: a, env: b, values: {x: &x [1, 2], y: *x}}\n";
        let set = &read_yaml(few.as_bytes()).unwrap().sets[0];
        assert_eq!(set.values["x"], set.values["y"]);
        let long = format!("&x \"{}\"", "x".repeat(1000));
        for (first, too_many) in [("&x [1, 2, 3, 4, 5, 6, 7, 8, 9]", 9_000), (&long, 3_000)] {
            let read = |aliases: usize| {
                // So many anchors that the number of aliases is no reason to refuse them.
                let anchors: String = (0..aliases / 9).map(|at| format!("&a{at} 0, ")).collect();
                let list = format!("{anchors}{first}{}", ", *x".repeat(aliases));
                read_yaml(
                    format!("sets:\n- {{app: a, env: b, values: {{x: [{list}]}}}}\n").as_bytes(),
                )
            };
            assert!(read(100).is_ok());
            assert!(matches!(read(too_many), Err(Error::Syntax { .. })));
        }
    }

    #[test]
    fn merge_keys_are_refused() {
        let merged = "sets:\n- {app: a, env: b, values: {x: {<<: {y: 1}}}}\n";
        assert!(matches!(
            read_yaml(merged.as_bytes()),
            Err(Error::Syntax { .. })
        ));
    }

    #[test]
    fn an_error_has_its_line() {
        let error = read_yaml(b"sets:\n- app: shop\n  env: prod\n  itms: {}\n").unwrap_err();
        assert!(error.to_string().contains("itms"), "{error}");
        assert!(matches!(error, Error::Syntax { line: Some(4), .. }));
        for text in ["", "[", "sets: 7", "a: &a [*a, *a]"] {
            assert!(
                matches!(read_yaml(text.as_bytes()), Err(Error::Syntax { .. })),
                "{text}"
            );
        }
    }

    #[test]
    fn an_export_has_a_limit() {
        let sets = transfer(r#"{"sets": [{"app": "a", "env": "b"}]}"#);
        let bytes = write_yaml(&sets).unwrap().len();
        assert!(write_limited(&sets, bytes).is_ok());
        assert!(matches!(
            write_limited(&sets, bytes - 1),
            Err(Error::ConfigTooLarge(_))
        ));
    }
}
