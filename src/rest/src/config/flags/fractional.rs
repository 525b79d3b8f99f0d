//! flagd's `fractional`: a pseudorandom variant, in proportion to weights. The same key always gets
//! the same variant.
//!
//! ```text
//! {"fractional": [key, [variant, weight], …]}        without a key: the flag and the context's targetingKey
//! bucket = murmur3_32(cbor(key)) × weights / 2³²      the variant in whose range it is
//! ```
//!
//! flagd and its compatible evaluators choose the same variant, since flagd 0.18, which hashes the
//! key's encoding in CBOR.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::config::flags::targeting::{RuleValue, Scope, apply_rule};

/// Largest sum of weights, as in flagd.
const WEIGHTS_MAX: u64 = i32::MAX as u64;

/// The variant for the context's key. Null without a key, or without variants.
pub(crate) fn choose<'v>(operands: &'v [Value], scope: Scope<'v, '_>) -> RuleValue<'v> {
    let nothing = Ok(Cow::Owned(Value::Null));
    let (key, parts) = match operands {
        [key, parts @ ..] if !key.is_array() => (scope.copy(apply_rule(key, scope)?)?, parts),
        parts => {
            scope.count_work(&scope.context["targetingKey"])?;
            scope.count_work(&scope.context["$flagd"]["flagKey"])?;
            (own_key(scope.context), parts)
        }
    };
    let Some(encoded) = encode(&key) else {
        return nothing;
    };
    let mut ranges = Vec::with_capacity(parts.len());
    let mut end = 0;
    for part in parts {
        let part = part.as_array().filter(|part| (1..=2).contains(&part.len()));
        let part = part.ok_or("a part of \"fractional\" is a list of a variant and its weight")?;
        end += part
            .get(1)
            .map_or(Ok(1), |weight| parse_weight(&*apply_rule(weight, scope)?))?;
        if end > WEIGHTS_MAX {
            return Err(format!(
                "the weights of \"fractional\" are more than {WEIGHTS_MAX} together"
            ));
        }
        ranges.push((end, &part[0]));
    }
    let bucket = (u64::from(murmur3(&encoded)) * end) >> 32;
    match ranges.into_iter().find(|(end, _)| bucket < *end) {
        Some((_, variant)) => apply_rule(variant, scope),
        None => nothing,
    }
}

/// Negative weights count as 0, as in flagd.
fn parse_weight(weight: &Value) -> Result<u64, String> {
    let whole = weight
        .as_i64()
        .map(|weight| u64::try_from(weight).unwrap_or(0));
    whole
        .filter(|weight| *weight <= WEIGHTS_MAX)
        .ok_or_else(|| format!("a weight is a whole number up to {WEIGHTS_MAX}"))
}

fn own_key(context: &Value) -> Value {
    let targeting_key = context["targetingKey"]
        .as_str()
        .filter(|key| !key.is_empty());
    targeting_key.map_or(Value::Null, |key| {
        json!([context["$flagd"]["flagKey"], key])
    })
}

/// The key in canonical CBOR. Fractions, objects and null cannot be keys.
fn encode(key: &Value) -> Option<Vec<u8>> {
    let head = |major: u8, number: u64| -> Vec<u8> {
        let number = number.to_be_bytes();
        match number {
            [0, 0, 0, 0, 0, 0, 0, short @ 0..24] => vec![major << 5 | short],
            [0, 0, 0, 0, 0, 0, 0, _] => [&[major << 5 | 24], &number[7..]].concat(),
            [0, 0, 0, 0, 0, 0, ..] => [&[major << 5 | 25], &number[6..]].concat(),
            [0, 0, 0, 0, ..] => [&[major << 5 | 26], &number[4..]].concat(),
            _ => [&[major << 5 | 27], &number[..]].concat(),
        }
    };
    match key {
        Value::Bool(value) => Some(vec![0xf4 | u8::from(*value)]),
        Value::Number(number) => match number.as_i64() {
            Some(number @ ..0) => Some(head(1, (-1 - number).unsigned_abs())),
            _ => number.as_u64().map(|number| head(0, number)),
        },
        Value::String(text) => {
            Some([head(3, text.len() as u64), text.as_bytes().to_vec()].concat())
        }
        Value::Array(parts) => {
            let encoded = parts.iter().map(encode).collect::<Option<Vec<_>>>()?;
            Some([head(4, parts.len() as u64), encoded.concat()].concat())
        }
        Value::Null | Value::Object(_) => None,
    }
}

/// The 32-bit MurmurHash3 with seed 0.
fn murmur3(bytes: &[u8]) -> u32 {
    let mix = |block: u32| {
        block
            .wrapping_mul(0xcc9e_2d51)
            .rotate_left(15)
            .wrapping_mul(0x1b87_3593)
    };
    let (blocks, rest) = bytes.as_chunks::<4>();
    let hash = blocks.iter().fold(0_u32, |hash, block| {
        (hash ^ mix(u32::from_le_bytes(*block)))
            .rotate_left(13)
            .wrapping_mul(5)
            .wrapping_add(0xe654_6b64)
    });
    let rest = rest
        .iter()
        .rev()
        .fold(0, |block, byte| block << 8 | u32::from(*byte));
    // Lengths count modulo 2³², as all numbers of this hash.
    #[expect(clippy::cast_possible_truncation, reason = "lengths count modulo 2^32")]
    let mut hash = hash ^ mix(rest) ^ bytes.len() as u32;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    hash ^ hash >> 16
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn chosen(operands: &Value, context: Value) -> Value {
        choose(
            operands.as_array().unwrap(),
            Scope::new(&context, &Cell::default()),
        )
        .unwrap()
        .into_owned()
    }

    /// The cases are those of flagd's own test suite.
    #[test]
    fn the_same_is_chosen_as_by_flagd() {
        let suits = json!([
            {"cat": [{"var": "$flagd.flagKey"}, {"var": "user.name"}]},
            ["clubs", 25], ["diamonds", 25], ["hearts", 25], ["spades", 25],
        ]);
        let cases = [
            ("jack", "diamonds"),
            ("queen", "diamonds"),
            ("ten", "clubs"),
            ("nine", "clubs"),
            ("3", "spades"),
        ];
        for (name, suit) in cases {
            let context = json!({"$flagd": {"flagKey": "fractional-flag"}, "user": {"name": name}});
            assert_eq!(chosen(&suits, context), suit, "{name}");
        }
        for key in ["jon@company.com", "jane@company.com"] {
            let context =
                json!({"$flagd": {"flagKey": "fractional-flag-shorthand"}, "targetingKey": key});
            assert_eq!(
                chosen(&json!([["heads"], ["tails", 1]]), context),
                "tails",
                "{key}"
            );
        }
    }

    #[test]
    fn a_larger_share_keeps_its_clients() {
        let has = |weight: u32, client: u32| {
            let context = json!({"$flagd": {"flagKey": "f"}, "targetingKey": client.to_string()});
            chosen(&json!([["on", weight], ["off", 100 - weight]]), context) == "on"
        };
        let shares = [0, 10, 50, 100].map(|weight| {
            (0..1000)
                .filter(|client| has(weight, *client))
                .collect::<Vec<_>>()
        });
        assert!(
            shares
                .windows(2)
                .all(|pair| pair[0].iter().all(|client| pair[1].contains(client)))
        );
        assert!(
            shares[0].is_empty() && (60..140).contains(&shares[1].len()) && shares[3].len() == 1000
        );
    }

    #[test]
    fn without_a_key_nothing_is_chosen() {
        let client = json!({"$flagd": {"flagKey": "f"}, "targetingKey": "a"});
        assert_eq!(
            chosen(&json!([["on", 1], ["off", 0]]), client.clone()),
            "on"
        );
        assert_eq!(
            chosen(
                &json!([["on", 1], ["off", 1]]),
                json!({"$flagd": {"flagKey": "f"}})
            ),
            json!(null)
        );
        assert_eq!(
            chosen(&json!([{"var": "missing"}, ["on", 1]]), client.clone()),
            json!(null)
        );
        assert_eq!(
            chosen(&json!([["on", 0], ["off", -1]]), client.clone()),
            json!(null)
        );
        for wrong in [
            json!([["on", 33.3]]),
            json!([["on", i64::MAX]]),
            json!([["on"], "off"]),
            json!([[]]),
        ] {
            assert!(
                choose(
                    wrong.as_array().unwrap(),
                    Scope::new(&client, &Cell::default())
                )
                .is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn a_long_targeting_key_or_flag_name_counts_as_work() {
        let long = "x".repeat(60_000);
        for (flag, key) in [("f", &*long), (&*long, "a")] {
            let client = json!({"$flagd": {"flagKey": flag}, "targetingKey": key});
            let operands = [json!(["on"])];
            let work = Cell::default();
            assert!((0..100).any(|_| choose(&operands, Scope::new(&client, &work)).is_err()));
        }
    }

    #[test]
    fn keys_are_encoded_in_canonical_cbor() {
        for (key, encoded) in [
            (json!("a"), "6161"),
            (json!("x".repeat(24)), &*format!("7818{}", "78".repeat(24))),
            (json!(23), "17"),
            (json!(1000), "1903e8"),
            (json!(-500), "3901f3"),
            (json!(1_000_000_000_000_u64), "1b000000e8d4a51000"),
            (json!([true, "a"]), "82f56161"),
        ] {
            let hexadecimal: String = encode(&key)
                .unwrap()
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect();
            assert_eq!(hexadecimal, encoded, "{key}");
        }
        assert_eq!(
            [json!(null), json!(1.5), json!({})].map(|key| encode(&key)),
            [None, None, None]
        );
    }
}
