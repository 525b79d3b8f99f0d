"""Converts JSON values by the rules in "Scalar values" in the SDK specification.

Each function raises `ValueError` if its grammar doesn't include the value. We check the
text before calling `int` or `float`, which also accept forms such as "1_000" and "nan".
"""

import math
import re
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction

LENGTH_MAX = 1000
NANOSECONDS_MAX = 2**63 - 1

TRUE = ("true", "yes", "on", "1")
FALSE = ("false", "no", "off", "0")

NUMBER = re.compile(r"[+-]?((0|[1-9][0-9]*)(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]{1,3})?")
DIGITS = re.compile(r"[+-]?[0-9]+")

AMOUNT = r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)"
DURATION_PART = re.compile(f"{AMOUNT} *([a-z\u00b5\u03bc]+) *")
ISO_DURATION = re.compile(
    f"p({AMOUNT}w)?({AMOUNT}d)?(t(?=.)({AMOUNT}h)?({AMOUNT}m)?({AMOUNT}s)?)?"
)
UNIT_NANOSECONDS = {
    name: nanoseconds
    for names, nanoseconds in {
        "ns nsec nanos": 1,
        "us \u00b5s \u03bcs usec": 10**3,
        "ms msec millis": 10**6,
        "s sec secs second seconds": 10**9,
        "m min mins minute minutes": 60 * 10**9,
        "h hr hrs hour hours": 3600 * 10**9,
        "d day days": 86_400 * 10**9,
        "w wk wks week weeks": 604_800 * 10**9,
    }.items()
    for name in names.split()
}


def to_text(value: object) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, int):
        return str(value).lower()
    # A larger float may be an integer that was rounded before it reached us.
    if isinstance(value, float) and abs(value) < 2**53:
        return f"{Decimal(repr(value)):f}"
    raise ValueError("invalid text")


def to_boolean(value: object) -> bool:
    word = trimmed_text(value).lower()
    if word not in TRUE + FALSE:
        raise ValueError("invalid boolean")
    return word in TRUE


def to_integer(value: object) -> int:
    number = Fraction(number_text(value))
    if number.denominator != 1:
        raise ValueError("invalid integer")
    return number.numerator


def to_float(value: object) -> float:
    if isinstance(value, float):
        return value
    text = number_text(value)
    nearest = float(text)
    must_be_exact = nearest == 0 or DIGITS.fullmatch(text)
    if math.isinf(nearest) or (must_be_exact and nearest != Fraction(text)):
        raise ValueError("number doesn't fit in a float")
    return nearest


def to_duration(value: object) -> timedelta:
    text = trimmed_text(value).removeprefix("+")
    if text == "0":
        return timedelta()
    iso = text.lower().replace(",", ".")
    if ISO_DURATION.fullmatch(iso):
        text = re.sub("[pt]", "", iso)
    parts = DURATION_PART.findall(text)
    has_known_units = all(unit in UNIT_NANOSECONDS for _, unit in parts)
    if not parts or not has_known_units or DURATION_PART.sub("", text):
        raise ValueError("invalid duration")
    total = sum(math.ceil(Fraction(n) * UNIT_NANOSECONDS[unit]) for n, unit in parts)
    if total > NANOSECONDS_MAX:
        raise ValueError("duration is too long")
    # Round up, since a timeout of zero often means that there's no timeout.
    return timedelta(microseconds=math.ceil(Fraction(total, 1000)))


def number_text(value: object) -> str:
    text = trimmed_text(value)
    if not NUMBER.fullmatch(text):
        raise ValueError("invalid number")
    return text


def trimmed_text(value: object) -> str:
    text = to_text(value).strip(" \t\r\n")
    if len(text) > LENGTH_MAX:
        raise ValueError("text is too long")
    return text
