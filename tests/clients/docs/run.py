#!/usr/bin/env python3
"""Runs the commands in the READMEs and the guides, and checks their output.

Usage: run.py PROGRAM [PAGE...]

Each page's commands run in order in a single shell, the way a reader would run them.
The shell gets its own network namespace, a directory that looks like a clone, and one
running member. A section that's listed in SETTINGS starts over with a new shell and its
own setup.

- Comment lines right after a command are its expected output, unless they end with a
  period or a colon. A trailing comment also counts as expected output if it's `OK`, a
  status code, or a JSON document.
- In the expected output, `…` matches anything. Durations and status codes must match
  exactly, so use `…` for a measured duration. IDs, timestamps, and other numbers may
  differ. In later commands, we replace the page's IDs and fencing tokens with the real
  ones.
- In a block without a language, lines starting with `$ ` are commands and the rest is
  output.
- Python and JavaScript blocks use the SDKs in the clone, and each block continues from
  the previous one. The program must exit successfully, unless it's listed in
  RUNS_FOREVER, in which case it must keep running until we send SIGTERM. If the last
  line is a `Prints TEXT` comment, the output must end with that text.

Commands are skipped if they start with one of the keys in NOT_RUN. When we run every
page, any unused entry in pages.py counts as a failure. Requires root or unprivileged
user namespaces.
"""

import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from pages import FILES, INSTEAD, NOT_RUN, PROGRAMS, RUNS_FOREVER, SETTINGS

ROOT = Path(__file__).resolve().parents[3]
GUIDES = sorted(str(page.relative_to(ROOT)) for page in (ROOT / "docs").rglob("*.md"))
PAGES = ["README.md", "examples/README.md", "sdk/python/README.md", "sdk/typescript/README.md", *GUIDES]
AS_ROOT = ["--map-root-user"] if os.geteuid() else []
COMMAND_SECONDS_MAX = 120
# The exit status of `timeout` when it had to stop the command.
TIMED_OUT = 124
END = "-- end of the command, with status "

# When a reader follows the docs, a stream runs until they stop it, and a member runs
# until they close its terminal. The functions below imitate that.
SHELL = r"""
cd "$WORK" && ip link set lo up && ip address add 10.0.0.1/32 dev lo
exec 2>&1
# A busy machine can stall for seconds.
export QUORATE_COMMAND_TIMEOUT=60s QUORATE_DIAL_TIMEOUT=30s
uuidgen() { cat /proc/sys/kernel/random/uuid; }
until_output() {
    : >stream.out
    env "$@" >stream.out & local stream=$!
    until [ -s stream.out ]; do kill -0 "$stream" || return; sleep 0.05; done
    kill "$stream"; wait "$stream"; cat stream.out
}
until_stopped() { timeout 2 "$@"; [ $? = 124 ]; }
retry() { local said; until said=$("$@"); do sleep 0.1; done; echo "$said"; }
curl() {
    case " $* " in
    *" -N "*) until_stopped curl -sS "$@" ;;
    *) command curl -sS -w '%{stderr}'"$STATUS"'%{http_code}\n' "$@" ;;
    esac
}
member() {
    [ -z "$member" ] || { kill "$member"; wait "$member"; }
    command quorate "$@" >>member.log 2>&1 & member=$!
    until command curl -sf -o /dev/null localhost:2379/readyz; do
        kill -0 "$member" 2>/dev/null || { tail -n 5 member.log; return 1; }
        sleep 0.05
    done
}
quorate() { case ${1:-} in -*|'') member "$@" ;; *) command quorate "$@" ;; esac; }
"""
STATUS = "-- HTTP "
# Keys of SETTINGS, INSTEAD, NOT_RUN, and RUNS_FOREVER that have matched something.
USED = set()


class Failure(Exception):
    """Raised when a command's result doesn't match the page."""


class Shell:
    """A simulated reader's terminal, with its own network, processes, and directory."""

    def __init__(self, program, page):
        self.folder = tempfile.TemporaryDirectory(prefix="quorate-docs-")
        work = Path(self.folder.name)
        for entry in ROOT.iterdir():
            # The *.quorate directories hold data from members that were run here
            # earlier.
            if entry.name not in {".git", "target"} and entry.suffix != ".quorate":
                (work / entry.name).symlink_to(entry)
        (work / "target/release").mkdir(parents=True)
        (work / "bin").mkdir()
        (work / "node_modules").mkdir()
        (work / "node_modules/quorate-client").symlink_to(ROOT / "sdk/typescript")
        (work / "node_modules/@openfeature").symlink_to(Path(os.environ["NODE_PACKAGES"], "node_modules/@openfeature"))
        for name in ("target/release/quorate", "bin/quorate", "bin/etcdctl"):
            (work / name).symlink_to(program)
        for name, text in FILES.get(page, {}).items():
            (work / name).write_text(text)
            (work / name).chmod(0o755)
        environment = {
            **os.environ,
            "CARGO_TARGET_DIR": f"{work}/target",
            "PATH": f"{work}/bin:{os.environ['PATH']}",
            "PYTHONPATH": f"{work}/sdk/python/src", "HOME": str(work), "WORK": str(work), "STATUS": STATUS, "ETCDCTL_API": "3", "member": "",
        }
        # The shell is PID 1 in its namespace, so all the other processes die with it.
        self.process = subprocess.Popen(
            ["unshare", *AS_ROOT, "--net", "--pid", "--mount-proc", "--kill-child", "bash", "--norc"],
            env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, errors="replace", start_new_session=True,
        )
        self.run(SHELL)

    def run(self, command):
        """Run a command and return its output and exit status."""
        watchdog = subprocess.Popen(["sh", "-c", f"sleep {COMMAND_SECONDS_MAX}; kill -KILL {self.process.pid}"], start_new_session=True)
        try:
            self.process.stdin.write(f"{{ {command}\n}} </dev/null; printf '\\n{END}%s\\n' $?\n")
            self.process.stdin.flush()
            lines = []
            for line in self.process.stdout:
                if line.startswith(END):
                    return "".join(lines)[:-1], int(line.removeprefix(END))
                lines.append(line)
            self.process.wait()
            raise Failure(f"the shell has ended, or the command took more than {COMMAND_SECONDS_MAX} s:\n" + "".join(lines))
        finally:
            os.killpg(watchdog.pid, 9)
            watchdog.wait()

    def sessions(self):
        """Return the IDs of the open sessions in the default namespace."""
        output, _ = self.run("curl localhost:2379/v1/sessions")
        return set(re.findall(r'"id":"(\w+)"', output))

    def close(self):
        with suppress(BrokenPipeError):
            self.process.stdin.close()
        self.process.wait(30)
        self.folder.cleanup()


def blocks(text):
    """Yield (section, line number, language, lines) for each code block."""
    section, opened = "", None
    for number, line in enumerate(text.splitlines(), 1):
        fence = re.match(r"( *)```(\w*)$", line)
        if opened is None:
            if line.startswith("#"):
                section = line.lstrip("# ")
            if fence:
                opened = (number + 1, fence[1], fence[2], [])
        elif fence:
            first, _, language, lines = opened
            yield section, first, language, lines
            opened = None
        else:
            opened[3].append(line.removeprefix(opened[1]))


def commands(lines, language):
    """Yield (offset, command, output shown on the page) for each command.

    The output is None if the page doesn't show any.
    """
    at = 0
    while at < len(lines):
        first, line = at, lines[at]
        at += 1
        if language == "":
            if not line.startswith("$ "):
                continue
            shown = []
            while at < len(lines) and not lines[at].startswith("$ "):
                shown.append(lines[at])
                at += 1
            yield first, line[2:], "\n".join(shown).rstrip() or None
            continue
        if not line.strip() or line.startswith("#"):
            continue
        command = line
        while subprocess.run(["bash", "-n"], input=command, text=True, capture_output=True).returncode or command.endswith("\\"):
            if at == len(lines):
                raise Failure(f"the command does not end:\n{command}")
            command += "\n" + lines[at]
            at += 1
        shown = []
        while at < len(lines) and lines[at].startswith("# ") and not lines[at].endswith((".", ":")):
            shown.append(lines[at][2:])
            at += 1
        behind = re.search(r"\s+#\s+(.*)$", line)
        if not shown and behind and re.match(r"(OK|\d{3}|hello|\{.*)$", behind[1]):
            shown = [behind[1]]
        yield first, command, "\n".join(shown) or None


# Values that differ from run to run: timestamps, IDs, numbers, and the leader in a table.
ID = r"[0-9a-f]{12,16}"
PATTERNS = (r"\d{4}-\d\d-\d\dT[\d:.]+Z", ID, r"\d+(?:\.\d+)?", "true|false")
VARIES = re.compile(rf"{PATTERNS[0]}|\b(?=[0-9a-f]*\d){ID}\b|{PATTERNS[2]}|(?:true|false)(?= \|)")
# The text before or after a number that marks it as a duration or a status code.
BEFORE_EXACT = re.compile(r"""(_ms|ttl|status|\bcode|Retry-After|\bretry)["']?\s?[:=(]\s?"?$|HTTP(/[\d.]+)? $""", re.IGNORECASE)
AFTER_EXACT = re.compile(r"(ms|s|m|h|d)(?![a-zA-Z])| (ms|s|(millisecond|second|minute|hour|day)s?)\b")


def pattern(shown):
    """Return a regex for the page's output, along with the values in that output that
    can vary.

    The regex has one group for each of those values.
    """
    text, parts, end = "", [], 0
    rest = lambda piece: re.sub(r"(\\?\s)+", r"\\s+", re.escape(piece)).replace("…", r"[\s\S]*?")
    for part in VARIES.finditer(shown):
        kind = next(kind for kind in PATTERNS if re.fullmatch(kind, part[0]))
        if kind == PATTERNS[2] and (BEFORE_EXACT.search(shown, 0, part.start()) or AFTER_EXACT.match(shown, part.end())):
            kind = rf"(?<![\d.]){re.escape(part[0])}(?!\.?\d)"
        text += rest(shown[end:part.start()]) + f"({kind})"
        parts.append(part[0])
        end = part.end()
    return text + rest(shown[end:]), parts


class Scene:
    """A group of blocks that share a shell, plus the IDs and tokens from their
    output.
    """

    def __init__(self, page, setting):
        self.page, self.setting, self.blocks = page, setting, []
        self.known, self.programs, self.count, self.failures = {}, {}, 0, []

    def run(self, program):
        shell = Shell(program, self.page)
        try:
            self.expect(shell, *self.setting)
            for first, language, lines in self.blocks:
                self.run_block(shell, first, language, lines)
                if shell.process.returncode is not None:
                    break
        except Failure as failure:
            self.failures.append(f"{self.page}: the setting: {failure}")
        finally:
            shell.close()
        return self

    def run_block(self, shell, first, language, lines):
        line = first
        try:
            if language in PROGRAMS:
                self.run_program(shell, language, "\n".join(lines))
                return
            for offset, command, shown in commands(lines, language):
                line = first + offset
                if not is_left_out(command):
                    self.expect(shell, command, shown)
                    self.count += 1
        except Failure as failure:
            self.failures.append(f"{self.page}:{line}: {failure}")

    def expect(self, shell, command, shown):
        for written, real in [*INSTEAD.items(), *self.known.items()]:
            command, count = re.subn(rf"(?<![\w.]){re.escape(written)}(?!\w)", lambda _: real, command)
            if count:
                USED.add(written)
        output, status = shell.run(command)
        http = re.findall(rf"{STATUS}(\d+)", output)
        output = re.sub(rf"{STATUS}\d+\n?", "", output)
        said = f"{command}\n--- shows\n{output}\n--- with status {http[-1] if http else status}"
        for field in ("session", "token", "claim"):
            if found := re.findall(rf'"{field}":"?([\w.]+)', output):
                self.known[field.upper()] = found[-1]
        if shown is None:
            if status != 0 or http and int(http[-1]) >= 400:
                raise Failure(said)
            return
        if expected := re.match(r"(\d{3})(?: |$|:)", shown):
            shown = shown[expected.end():] if shown[3:4] != ":" else ""
            if not http or http[-1] != expected[1]:
                raise Failure(f"{said}\n--- and not {expected[1]}")
        wanted, parts = pattern(shown)
        matched = re.search(wanted, output)
        if not matched:
            raise Failure(f"{said}\n--- and not\n{shown}")
        tokens = re.findall(r'"token":(\d+)', shown)
        self.known.update({part: real for part, real in zip(parts, matched.groups()) if re.fullmatch(ID, part) or part in tokens})

    def run_program(self, shell, language, text):
        """Run a snippet after appending it to the page's earlier snippets."""
        name, command, prelude = PROGRAMS[language]
        forever = {(page, code) for page, code in RUNS_FOREVER if page == self.page and code in text}
        USED.update(forever)
        if forever and "SIGTERM" in text:
            # A complete service runs on its own, since it doesn't continue from the
            # earlier snippets.
            program = prelude + "\n" + text
        else:
            program = self.programs.get(language, prelude) + "\n" + text
        if not forever:
            self.programs[language] = program
        (Path(shell.folder.name) / name).write_text(program)
        before = shell.sessions()
        shown = re.search(r"\n(?:#|//) Prints (.+)\Z", text)
        output, status = shell.run(f"timeout 5 {command} {name}" if forever else f"{command} {name}")
        # A killed program keeps its claims until its session expires. A human reader is
        # slow enough that the sessions expire on their own, but we have to delete them
        # ourselves.
        for session in shell.sessions() - before:
            shell.run(f"curl -X DELETE localhost:2379/v1/sessions/{session}")
        self.count += 1
        if forever and status == 0:
            raise Failure(f"{text}\n--- exits, although it's listed in RUNS_FOREVER\n{output}")
        if status != (TIMED_OUT if forever else 0) or "Traceback" in output:
            raise Failure(f"{text}\n--- ends with status {status}\n{output}")
        if shown and not output.rstrip().endswith(shown[1]):
            raise Failure(f"{text}\n--- shows\n{output}")


def is_left_out(text):
    matches = {start for start in NOT_RUN if text.startswith(start)}
    USED.update(matches)
    return bool(matches)


def scenes(page):
    """Split a page into scenes, the first of which uses a single member."""
    scene, begun = Scene(page, ("member", None)), None
    for section, first, language, lines in blocks((ROOT / page).read_text()):
        if section in ("With an SDK", "A service"):
            continue  # Covered by sdk/tests.
        if language in {"bash", "shell", "console"}:
            sys.exit(f"{page}:{first}: mark this block as `sh` so that it runs")
        if (page, section) in SETTINGS and begun != section:
            USED.add((page, section))
            if scene.blocks:
                yield scene
            scene, begun = Scene(page, SETTINGS[page, section]), section
        if language in {"sh", "", *PROGRAMS} and not is_left_out("\n".join(lines)):
            scene.blocks.append((first, language, lines))
    if scene.blocks:
        yield scene


def unused_entries():
    """Returns a failure for each unused entry in pages.py."""
    keys = [key for table in (SETTINGS, INSTEAD, NOT_RUN, RUNS_FOREVER) for key in table if key not in USED]
    keys += [page for page in FILES if page not in PAGES]
    return [f"pages.py: no page uses {key!r}" for key in keys]


def main():
    program, *names = sys.argv[1:]
    # Scenes spend most of their time waiting, so we run them in parallel.
    with ThreadPoolExecutor(6) as pool:
        done = list(pool.map(lambda scene: scene.run(Path(program).resolve()), [scene for page in names or PAGES for scene in scenes(page)]))
    failures = [failure for scene in done for failure in scene.failures]
    if not names:
        failures += unused_entries()
    for failure in failures:
        print(f"FAILED {failure}\n")
    print(f"{sum(scene.count for scene in done)} passed, {len(failures)} failed")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
