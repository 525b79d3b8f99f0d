"""Render a chart from FOLDER/results.json into FOLDER/charts.

Usage: draw.py FOLDER CHART

Each bar starts at zero and shows the median. A thin line shows the range across rounds.
"""

import json
import math
import sys
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import matplotlib
from matplotlib.figure import Figure

# The charts have their own background, so they don't depend on the page's colors.
STYLE = {
    "figure.facecolor": "#f8fafc",
    "font.family": "sans-serif",
    "font.sans-serif": ["Helvetica", "Arial", "DejaVu Sans"],
    "font.size": 10,
    "text.color": "#1e293b",
    "ytick.labelcolor": "#1e293b",
    "svg.fonttype": "none",
    # Ensures that the same results always produce the same file.
    "svg.hashsalt": "quorate",
}
BARS = ["#2563eb", "#b6c2d2"]
MUTED = "#59687d"
NAMES = {"quorate": "Quorate", "etcd": "etcd", "zookeeper": "Curator"}
COLUMNS = 2


@dataclass
class Panel:
    title: str
    scenario: str
    metric: str = "throughput"

    def show(self, value):
        if self.metric == "throughput":
            return f"{value:,.0f}/s"
        if self.metric == "failed_puts":
            return f"{value:,.2f}" if value else "0"
        millis = value / 1000
        return f"{millis:.2f} ms" if millis < 10 else f"{millis:,.0f} ms"


SUMMARY = [
    Panel("Puts, 64 clients", "put-64"),
    Panel("Put latency, one client at a follower", "put-1-follower", "p50"),
    Panel("Linearizable gets, 64 clients", "get-64"),
    Panel("Get latency, one client at a follower", "get-1-follower", "p50"),
    Panel("Lock cycles, 64 clients", "own-lock"),
    Panel("Write downtime after the leader is killed", "leader-killed", "p50"),
    Panel("Failed puts per leader kill (mean)", "failed-puts-killed", "failed_puts"),
    Panel("Failed puts per leader freeze (mean)", "failed-puts-frozen", "failed_puts"),
]
CURATOR = [
    Panel("Java lock cycles, one thread", "java-lock-1"),
    Panel("Java lock cycles, 16 threads", "java-lock-16"),
]


def latency_panels(rate):
    loads = {
        "put-1-leader": "Put, one client at the leader",
        "put-rate": f"Put, fixed rate of {rate:,} per second",
        "put-64": "Put, 64 clients",
    }
    return [
        Panel(f"{title}: {metric}", scenario, metric)
        for scenario, title in loads.items()
        for metric in ("p50", "p99")
    ]


def rounds_of(results, panel, server):
    return [
        outcome["measured"]["figures"][panel.metric]
        for scenario in results["scenarios"]
        if scenario["name"] == panel.scenario
        for trials in scenario["servers"]
        if trials["server"] == server
        for outcome in trials["rounds"]
        if "measured" in outcome
    ]


def draw_panel(axes, results, panel, servers):
    rounds = [rounds_of(results, panel, server) for server in servers]
    # The axis needs a width even if every count is zero.
    longest = max(max(values, default=0) for values in rounds) or 1
    for row, values in enumerate(rounds):
        if not values:
            axes.text(0, row, "not measured", va="center", color=MUTED)
            continue
        axes.barh(row, median(values), height=0.72, color=BARS[row])
        axes.hlines(row, min(values), max(values), STYLE["text.color"], linewidth=0.8)
        label = panel.show(median(values))
        axes.text(max(values) + longest * 0.03, row, label, va="center")
    axes.set_title(panel.title, loc="left", fontsize=10, fontweight="bold")
    axes.set_yticks(range(len(servers)), [NAMES[server] for server in servers])
    axes.set(xlim=(0, longest * 1.3), ylim=(1.5, -0.5), xticks=[], frame_on=False)
    axes.tick_params(length=0, pad=6)


def draw(path, results, panels, rival, caption):
    rows = math.ceil(len(panels) / COLUMNS)
    figure = Figure(figsize=(9, 1.1 * rows + 0.55), layout="constrained")
    figure.get_layout_engine().set(w_pad=0.15, h_pad=0.13)
    for axes, panel in zip(figure.subplots(rows, COLUMNS).flat, panels, strict=True):
        draw_panel(axes, results, panel, ["quorate", rival])
    figure.supxlabel(caption, fontsize=9, color=MUTED)
    figure.savefig(path, metadata={"Date": None})


def main():
    folder = Path(sys.argv[1])
    name = sys.argv[2]
    results = json.loads((folder / "results.json").read_text())
    settings = results["settings"]
    machine = results["machine"]
    method = (
        f"with TLS, sharing {machine['cores']} cores ({machine['processor']}).\n"
        f"Bars show the median and lines show the range of {settings['rounds']} rounds "
        f"of {settings['duration_s']:g} s."
    )
    quorate = f"Quorate ({results['build']} build)"
    etcd = results["versions"].get("etcd", "etcd").replace(" Version:", "")
    versus_etcd = f"{quorate} and {etcd}: {settings['members']} members each, {method}"
    versus_curator = f"{quorate} and ZooKeeper: 3 servers each, {method}"
    charts = {
        "summary": (SUMMARY, "etcd", versus_etcd),
        "latency": (latency_panels(settings["rate"]), "etcd", versus_etcd),
        "curator": (CURATOR, "zookeeper", versus_curator),
    }
    if name not in charts:
        sys.exit(f"unknown chart {name}; choose from {', '.join(charts)}")

    path = folder / "charts" / f"{name}.svg"
    path.parent.mkdir(exist_ok=True)
    matplotlib.rcParams.update(STYLE)
    draw(path, results, *charts[name])


if __name__ == "__main__":
    main()
