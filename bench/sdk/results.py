"""Store results in results.json, and generate REPORT.md from them."""

import fcntl
import json
import os
import platform
import re
import resource
import subprocess
import time
from pathlib import Path
from typing import Any

import crash_report
import fleet_report
import speed_report

ROOT = Path(__file__).resolve().parents[2]


def store(folder: Path, new: dict[str, Any]) -> dict[str, Any]:
    """Merge in the new results, write the report, and return the fleet's results.

    It's safe for concurrent runs to call this.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "results.json").open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        results: dict[str, Any] = json.loads(file.read() or "{}") | new
        file.truncate(0)
        file.write(json.dumps(results, indent=2) + "\n")
        file.flush()
        speed = {name: each for name, each in results.items() if each["row"] == "speed"}
        results = {name: each for name, each in results.items() if name not in speed}
        sections = [speed_report.render(speed)] if speed else []
        sections.append(fleet_report.render(results))
        if "crashes" in results:
            sections.append(crash_report.render(results["crashes"]))
        (folder / "REPORT.md").write_text("\n".join(sections))
    return results


def describe_origin(build: str, etcd: str) -> dict[str, Any]:
    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    model = processor[1] if processor else platform.machine()
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    open_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return {
        "date": time.strftime("%Y-%m-%d"),
        "build": build,
        "etcd": _output(etcd, "--version").splitlines()[0].split()[-1],
        "machine": (
            f"{os.cpu_count()} cores ({model}), {memory_gib:.0f} GiB, "
            f"Linux {platform.release()}, {open_files:,} open files for each process"
        ),
        "load_average": round(os.getloadavg()[0], 1),
    }


def _output(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()
