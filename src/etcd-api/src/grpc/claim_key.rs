//! The key of a claim, as etcd's clients name it.

use model::LeaseId;

/// The lease in the last part of a claim's key, in the form that etcd's clients write.
pub(crate) fn lease_in(key: &[u8]) -> Option<LeaseId> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let name = std::str::from_utf8(&key[slash + 1..]).ok()?;
    let lease = i64::from_str_radix(name, 16)
        .ok()
        .filter(|lease| *lease > 0)?;
    (format!("{lease:x}") == name).then_some(LeaseId::new(lease))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_claim_ends_in_its_lease() {
        assert_eq!(
            lease_in(b"lk/694da2079b008040"),
            Some(LeaseId::new(0x694d_a207_9b00_8040))
        );
        assert_eq!(lease_in(b"a/b/7"), Some(LeaseId::new(7)));
        for key in [
            &b""[..],
            b"7",
            b"lk/",
            b"lk/0",
            b"lk/07",
            b"lk/F",
            b"lk/-1",
            b"lk/+1",
            b"lk/x",
            b"lk/\xff",
        ] {
            assert_eq!(lease_in(key), None, "{key:?}");
        }
    }
}
