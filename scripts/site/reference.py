#!/usr/bin/env python3
"""Writes docs/reference/ from the program's help, and from a member's /metrics and /problems.

The pages have names and descriptions but no measured values, so every Linux machine writes the same ones.
"""

import argparse
import difflib
import json
import re
import subprocess
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path

from quorate_harness import TIMEOUT, Cluster, eventually, work_directory

REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference"
NOTICE = "<!-- `make reference` writes this page from the program. Do not edit it. -->"
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# The member has TLS and an audit log, because some metrics exist only with them.
MEMBER_FLAGS = [
    "--listen-metrics-urls=https://127.0.0.1:0",
    "--auto-tls",
    "--audit-log=audit.log",
    "--disk-stall-timeout=0",
]
# These appear after the member has become the leader, and has served a request and a stream.
LATE_METRICS = ["etcd_network_active_peers", "quorate_rest_requests_total", "quorate_rest_request_duration_seconds", "quorate_rest_streams"]

FLAGS = """# Server flags

`quorate server --help` prints the same list. A flag overrides its variable, and both override `--config-file`.
The flags of etcd also read its `ETCD_*` variables: see [the differences](../etcd.md)."""
COMMANDS = """# Commands

`quorate COMMAND --help` prints the same texts. `quorate server` runs a member, and has [its own page](flags.md).
Commands that connect to a cluster also take the [global options](#global-options). [Use the command line](../command-line.md) has examples."""
METRICS = """# Metrics

Each member serves these at `/metrics`, for Prometheus. Metrics that etcd has too have etcd's names. Some appear only on the leader, after their
first event, or with their feature. [Read the metrics](../operations/metrics.md) explains the important ones."""
PROBLEMS = """# Problem codes

An error of the REST API is a JSON document (RFC 9457) with a `code` that never changes. A member serves this list at `/problems`.
A client may [repeat the request](../requests.md#retries) after a *retryable* problem; with status 429, only if it has a `retry_after`."""


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a page is stale")
    parser.add_argument("program", type=Path)
    arguments = parser.parse_args()
    program = arguments.program.resolve()

    with work_directory() as work, Cluster(program, work, size=1, flags=MEMBER_FLAGS) as cluster:
        cluster.start()
        (url,) = cluster.urls
        pages = {"flags.md": flags(program), "commands.md": commands(program), "metrics.md": metrics(url), "problems.md": problems(url)}
        texts = {name: "\n\n".join([*paragraphs, NOTICE]) + "\n" for name, paragraphs in pages.items()}
    differences = []
    for name, text in texts.items():
        if arguments.check:
            stored = (REFERENCE / name).read_text(encoding="utf-8")
            differences += difflib.unified_diff(stored.splitlines(), text.splitlines(), name, "the program", n=0, lineterm="")
        else:
            (REFERENCE / name).write_text(text, encoding="utf-8")
    if differences:
        sys.exit("\n".join([*differences, "docs/reference is stale: run `make reference`"]))


def flags(program):
    yield FLAGS
    _, sections = read_help(program, ["server"])
    for title, entries in sections.items():
        yield f"## {title}"
        yield options(entries)


def commands(program):
    yield COMMANDS
    _, groups = read_help(program, [])
    for title, entries in groups.items():
        yield f"## {title}"
        for name in entries:
            if name != "server":
                yield from command(program, [name])
    _, sections = read_help(program, ["get"])
    yield "## Global options"
    yield options(sections["Global options"])


def command(program, words):
    paragraphs, sections = read_help(program, words)
    sections.pop("Global options", None)
    subcommands = sections.pop("Commands", {})
    yield f"### quorate {' '.join(words)}"
    for paragraph in paragraphs:
        is_preformatted = paragraph.startswith("Usage:") or "\n" in paragraph
        yield f"```text\n{paragraph}\n```" if is_preformatted else escape(paragraph)
    if entries := {name: text for section in sections.values() for name, text in section.items()}:
        yield options(entries)
    for name in subcommands:
        yield from command(program, [*words, name])


def read_help(program, words):
    """Returns the paragraphs of a help text, and its sections. A section maps each flag or command to its description."""
    # The help shows the values of variables, and depends on the name of the program.
    text = subprocess.check_output(["quorate", *words, "--help"], executable=program, env={}, encoding="utf-8")
    paragraphs = []
    sections = {}
    for block in re.split(r"\n\n(?=\S)", text.strip()):
        title, _, body = block.partition("\n")
        if not re.fullmatch(r"[\w ]+:", title) or title.startswith("Example"):
            paragraphs.append(block)
            continue
        entries = sections[title.removesuffix(":")] = {}
        # clap indents a name by up to six spaces, and its description by more.
        for entry in re.split(r"\n(?= {2,6}\S)", body):
            name, *description = re.split(r"\s{2,}", entry.strip())
            if name not in {"help", "-h, --help"}:
                entries[name] = " ".join(description)
    return paragraphs, sections


def options(entries):
    lines = []
    for name, description in entries.items():
        description = re.sub(r"\[env: (\w+)=?\]", r"[env: `\1`]", description)
        description = re.sub(r"\[default: ([^\s`]+)\]", r"[default: `\1`]", description)
        lines.append(f"- **`{name}`**" + (f"\\\n  {escape(description)}" if description else ""))
    return "\n".join(lines)


def metrics(url):
    def complete_page():
        with suppress(OSError), HTTP.open(f"{url}/v1/watch?prefix=reference", timeout=TIMEOUT):
            page = get(f"{url}/metrics")
            return all(f"# HELP {name} " in page for name in LATE_METRICS) and page

    page = eventually(complete_page, f"the metrics {LATE_METRICS}")
    types = dict(re.findall(r"^# TYPE (\S+) (.*)", page, re.MULTILINE))
    groups = {"quorate": []}
    for name, description in sorted(re.findall(r"^# HELP (\S+) (.*)", page, re.MULTILINE)):
        prefix = re.match(r"(etcd_)?[a-z]+", name)[0]
        groups.setdefault(prefix, []).append(f"| `{name}` | {types[name]} | {escape(description)} |")
    yield METRICS
    for prefix, rows in groups.items():
        yield f"## {prefix}"
        yield "\n".join(["| metric | type | meaning |", "|---|---|---|", *rows])


def problems(url):
    yield PROBLEMS
    kinds = json.loads(get(f"{url}/problems"))["items"]
    for kind in sorted(kinds, key=lambda kind: kind["code"]):
        retryable = ", retryable" if kind["retryable"] else ""
        yield f"## {kind['code']}"
        yield f"**{kind['status']}{retryable}: {kind['title']}.** {escape(kind['text'])}"


def escape(text):
    """Escapes the characters that Markdown would interpret, except in code."""
    return re.sub(r"`[^`]*`|([<*|])", lambda match: f"\\{match[1]}" if match[1] else match[0], text)


def get(url):
    with HTTP.open(url, timeout=TIMEOUT) as response:
        return response.read().decode()


main()
