"""Fails if a selftest was skipped, because CI provides everything that the selftests need.

Usage: python .ci/no_skips.py JUNIT-XML...
"""

import sys
from pathlib import Path
from xml.etree import ElementTree as ET


def list_skips(report: Path) -> list[str]:
    """Return a line with the name and the reason of each skipped test in the report.

    Raises:
        OSError: the report was not written.
        ET.ParseError: the report is not XML.
    """
    return [
        f"{case.get('classname')}::{case.get('name')}: {skipped.get('message')}"
        for case in ET.parse(report).iter("testcase")  # noqa: S314 - pytest of this run wrote it
        for skipped in case.iter("skipped")
    ]


def main(reports: list[str]) -> int:
    """Print each skipped selftest, and return 1 if there is one or a report cannot be read."""
    problems: list[str] = []
    for name in reports:
        try:
            problems += list_skips(Path(name))
        except (OSError, ET.ParseError) as error:
            problems.append(f"{name} cannot be read, so skips cannot be ruled out: {error}")
    for problem in problems:
        print(f"skipped in CI: {problem}")
    return 1 if problems else 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
