"""A custom check that reads every attribute that results have had; test_releases.py runs it."""

import re
from functools import cache
from pathlib import Path


def test_every_attribute_can_be_read(request, cluster):
    def call(method):
        try:
            return method()
        except TypeError:
            return method(cluster.first_control_plane)

    @cache
    def resolve(*steps):
        if len(steps) == 1:
            return [request.getfixturevalue(steps[0])]
        parents, step = resolve(*steps[:-1]), steps[-1]
        if step == "()":
            return [call(parent) for parent in parents]
        if step in {"[]", "{}"}:
            containers = (parent.values() if step == "{}" else parent for parent in parents)
            return [item for container in containers for item in list(container)[:3]]
        values = [getattr(parent, step) for parent in parents if hasattr(parent, step)]
        assert values or not parents, "".join(steps)
        return values

    lines = [line for api in Path().glob("*/api.txt") for line in api.read_text().splitlines()]
    paths = [line.removeprefix("value ") for line in lines if line.startswith("value ")]
    assert paths
    for path in paths:
        resolve(*re.findall(r"\w+|\(\)|\[\]|\{\}", path))
