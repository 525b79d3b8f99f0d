"""Tests that the flag guide's examples keep their values while members restart."""

import os
import re
from contextlib import ExitStack
from pathlib import Path

from quorate_harness import Process, eventually

from harness.cluster import new_cluster
from harness.programs import ROOT

TOOLS = Path(os.environ["QUORATE_TOOLS"])
# Each example ends by printing the flag's value. We repeat that statement forever.
LANGUAGES = {
    "python": (
        [TOOLS / "python-sdk/bin/python", "-u", "-c"],
        "print(",
        "{setup}import time\nwhile not time.sleep(0.02): {statement}",
    ),
    "js": (
        ["node", "--input-type=module", "--eval"],
        "console.log(",
        "{setup}for (;; await new Promise((r) => setTimeout(r, 20))) {statement}",
    ),
}


def start_example(language, cluster, directory):
    command, start, loop = LANGUAGES[language]
    guide = (ROOT / "docs/config/flags.md").read_text()
    example = re.search(f"```{language}\n(.*?)```", guide, re.DOTALL)[1]
    setup, _, rest = example.rpartition(start)
    source = loop.format(setup=setup, statement=start + rest)
    output = directory / f"{language}.out"
    with output.open("w") as stdout:
        process = Process(
            [*command, source],
            directory / f"{language}.log",
            env=os.environ | cluster.environment(),
            cwd=TOOLS / "node",
            stdout=stdout,
        )
    return process, output


def await_evaluations(process, output):
    wanted = len(output.read_text().split()) + 10

    def has_evaluated():
        process.assert_running()
        return len(output.read_text().split()) >= wanted

    eventually(has_evaluated, f"more evaluations in {output}")


def test_flag_keeps_its_value_while_each_member_restarts(tmp_path):
    with new_cluster(tmp_path) as cluster, ExitStack() as stack:
        cluster.start()
        cluster.run("config", "set", "shop/prod", "checkout=true")
        examples = []
        for language in LANGUAGES:
            examples.append(start_example(language, cluster, tmp_path))
            stack.callback(examples[-1][0].end)
            await_evaluations(*examples[-1])

        for member in cluster.members:
            for take_down in (member.stop, member.kill):
                take_down()
                for example in examples:
                    await_evaluations(*example)
                cluster.start()

    for _, output in examples:
        assert set(output.read_text().lower().split()) == {"true"}, output
