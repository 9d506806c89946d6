"""Output captured from k3s v1.36.3 with etcd 3.6.14, adapted to RKE2's paths and names."""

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
    """Return a capture with RKE2's data directory and program name substituted."""
    captured = (CAPTURES / f"k3s-{name}.out").read_text()
    return captured.replace("<data-dir>", "/var/lib/rancher/rke2").replace("k3s.io/", "rke2.io/")


def runs(name, command):
    """Return the host and capture of every `k3s` command that matches the regular expression."""
    matches = [
        (run["host"], Captured(run["command"], run["stdout"], run["stderr"], int(run["rc"])))
        for run in _BLOCK.finditer(text(name))
        if re.search(command, run["command"])
    ]
    assert matches, f"k3s-{name}.out has no `{command}`"
    return matches
