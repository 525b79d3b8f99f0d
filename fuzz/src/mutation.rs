//! Random changes of an input: of a bit, a byte, a number or several bytes, or by bytes from
//! another input.

use crate::rng::Rng;

/// Numbers at which decoders of lengths, counts and signs often fail.
const NUMBERS: [u64; 12] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0xffff_ffff,
    0x7fff_ffff_ffff_ffff,
    u64::MAX,
    1 << 40,
];

/// Maximum number of bytes that one change copies or removes.
const STRETCH_MAX: usize = 64;

/// Changes `input` in one place. Some changes insert bytes from `other`, which is another input.
pub(crate) fn change(input: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    if input.is_empty() {
        input.push(rng.byte());
        return;
    }
    let at = rng.below(input.len());
    match rng.below(8) {
        0 => input[at] ^= 1 << rng.below(8),
        1 => input[at] = [0, 1, 0x7f, 0x80, 0xff, b'"', b'%', b'/', b'{', b'-'][rng.below(10)],
        2 => input[at] = rng.byte(),
        3 => write_number(&mut input[at..], rng),
        4 => {
            input.drain(at..(at + 1 + rng.below(STRETCH_MAX)).min(input.len()));
        }
        5 => input.truncate(at),
        6 => insert(input, at, &stretch(&input.clone(), rng)),
        _ => insert(input, at, &stretch(other, rng)),
    }
}

/// Overwrites the next 1, 2, 4 or 8 bytes with one of [`NUMBERS`], in a random byte order.
fn write_number(into: &mut [u8], rng: &mut Rng) {
    let width = (1 << rng.below(4)).min(into.len());
    let number = NUMBERS[rng.below(NUMBERS.len())].to_le_bytes();
    into[..width].copy_from_slice(&number[..width]);
    if rng.below(2) == 0 {
        into[..width].reverse();
    }
}

fn stretch(from: &[u8], rng: &mut Rng) -> Vec<u8> {
    if from.is_empty() {
        return vec![rng.byte()];
    }
    let start = rng.below(from.len());
    from[start..(start + 1 + rng.below(STRETCH_MAX)).min(from.len())].to_vec()
}

fn insert(input: &mut Vec<u8>, at: usize, stretch: &[u8]) {
    input.splice(at..at, stretch.iter().copied());
}
