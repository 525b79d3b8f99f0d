#!/usr/bin/env python3
"""Print the ten slowest tests in some JUnit reports.

Usage: slowest_tests.py REPORT...
"""

import heapq
import sys
from xml.etree import ElementTree


def main(reports: list[str]) -> None:
    tests = (
        (float(case.get("time", 0)), f"{case.get('classname')} {case.get('name')}")
        for report in reports
        for case in ElementTree.parse(report).iter("testcase")
    )
    for seconds, name in heapq.nlargest(10, tests):
        print(f"{seconds:6.0f} s  {name}")


if __name__ == "__main__":
    main(sys.argv[1:])
