//! Limits the size of the stored JSON that we're willing to parse.
//!
//! Clients can write anything to a record's key, and parsed JSON can use 100 times as much memory
//! as its text. Each kind of record therefore has a size bound. Quorate's own records never exceed
//! it, and a record that does is treated as unreadable.

use serde::de::DeserializeOwned;

/// The memory used by each parsed value, including its field name or its share of an array's spare
/// capacity.
pub const VALUE_BYTES: usize = 64;

/// The extra memory used by each parsed object, which is one B-tree node.
pub const OBJECT_BYTES: usize = 576;

/// The most digits that [`number_after`] will scan. This is more than any 32-bit number has.
const NUMBER_BYTES_MAX: usize = 12;

/// The maximum size of one kind of record.
#[derive(Clone, Copy, Debug)]
pub struct RecordBound {
    /// The maximum length of the JSON text.
    pub bytes: usize,
    /// The maximum number of values, counted across all objects and arrays.
    pub values: usize,
}

impl RecordBound {
    /// The bound for records that hold a few numbers and short strings.
    pub const SMALL: Self = Self {
        bytes: 64 * 1024,
        values: 64,
    };

    /// Parses `text`, or returns `None` if it's invalid or exceeds this bound.
    #[must_use]
    pub fn read<T: DeserializeOwned>(self, text: &[u8]) -> Option<T> {
        // An exact count is slow, so we only make one when the quick estimate is too high.
        let fits = text.len() <= self.bytes
            && (values_at_most(text) <= self.values || count(text).0 <= self.values);
        if fits {
            serde_json::from_slice(text).ok()
        } else {
            None
        }
    }
}

/// Estimates how many bytes of memory `text` would use once parsed. This is much faster than
/// parsing it.
#[must_use]
pub fn json_memory(text: &[u8]) -> usize {
    let (values, objects) = count(text);
    text.len() + values * VALUE_BYTES + objects * OBJECT_BYTES
}

/// Parses the 32-bit number that follows the prefix `beginning` in `text`.
///
/// This only looks at a few bytes, because a single command may call it for every key in a long
/// wait queue.
pub(crate) fn number_after(beginning: &[u8], text: &[u8]) -> Option<u32> {
    let rest = text.strip_prefix(beginning)?;
    let length = rest
        .iter()
        .take(NUMBER_BYTES_MAX)
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    std::str::from_utf8(&rest[..length]).ok()?.parse().ok()
}

/// Returns an upper bound for the values that [`count`] finds, by also counting the punctuation
/// inside strings.
fn values_at_most(text: &[u8]) -> usize {
    // Each chunk's sum fits in a byte, which lets the compiler vectorize the loop.
    let starts_value = |byte: &u8| u8::from((*byte == b',') | (*byte == b'[') | (*byte == b'{'));
    let in_chunk = |chunk: &[u8]| usize::from(chunk.iter().map(starts_value).sum::<u8>());
    text.chunks(128).map(in_chunk).sum()
}

/// Returns the number of values and the number of objects in `text`. An empty object or array is
/// counted as if it held one value.
fn count(text: &[u8]) -> (usize, usize) {
    let mut values = 0;
    let mut objects = 0;
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            _ if is_in_string => {}
            b',' | b'[' => values += 1,
            b'{' => (values, objects) = (values + 1, objects + 1),
            _ => {}
        }
    }
    (values, objects)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_count_ignores_punctuation_inside_strings() {
        assert_eq!(count(br#"{"a,{":[1,"\",[\\",{"":0}]}"#), (5, 2));
    }

    #[test]
    fn read_rejects_record_over_size_limits() {
        let read = |text: &str| {
            RecordBound {
                bytes: 8,
                values: 2,
            }
            .read::<Vec<u32>>(text.as_bytes())
        };
        assert_eq!(read("[1,2345]"), Some(vec![1, 2345]));
        assert_eq!((read("[1,23456]"), read("[1,2,3]")), (None, None));
    }
}
