"""What k3s v1.36.3 with etcd 3.6.14 really printed, as RKE2 would have said it."""

import re
from functools import cache

from selftests.components.captured import CAPTURES, Captured

_BLOCK = re.compile(
    r"^\[(?P<host>\S+) [\d:]+\] \$ k3s (?P<command>.*)\n--stdout\n(?P<stdout>(?:.*\n)*?)"
    r"--stderr\n(?P<stderr>(?:.*\n)*?)--rc (?P<rc>\d+) ",
    re.MULTILINE,
)


@cache
def text(name):
    """A capture with RKE2's data folder and program name."""
    captured = (CAPTURES / f"k3s-{name}.out").read_text()
    return captured.replace("<data-dir>", "/var/lib/rancher/rke2").replace("k3s.io/", "rke2.io/")


def runs(name, command):
    """Host and answer of every run of `k3s <command>` (a regular expression)."""
    found = [
        (run["host"], Captured(run["command"], run["stdout"], run["stderr"], int(run["rc"])))
        for run in _BLOCK.finditer(text(name))
        if re.search(command, run["command"])
    ]
    assert found, f"k3s-{name}.out has no `{command}`"
    return found
