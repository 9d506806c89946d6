"""A pytest plugin that records which queries each gate takes from its phase's batch.

It appends one JSON line per test to a file beside the directory of reports.
"""

import inspect
import json
from annotationlib import Format
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries.query import BoundQueryMethod
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.observers import OBSERVERS, get_observer_class


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Record the queries that the test calls without `refresh`, if a gate could declare them."""
    fixture_names = {get_observer_class(name): name for name in OBSERVERS}
    call = BoundQueryMethod.__call__
    used = []

    def record_call(self, *args, **kwargs):
        fixture = fixture_names.get(type(self.observer))
        parameters = list(
            inspect.signature(self.definition.method, annotation_format=Format.STRING).parameters
        )
        name = f"{fixture}.{self.definition.name}"
        takes_command = any(parameter.endswith("command") for parameter in parameters)
        if fixture and (takes_command or parameters in (["self"], ["self", "node"])):
            used.append(name)
        return call(self, *args, **kwargs)

    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(BoundQueryMethod, "__call__", record_call)
        result = yield
    with _get_record_path(item.config.getoption("--reports")).open("a", encoding="utf-8") as file:
        print(json.dumps([get_gate(item).id, used]), file=file)
    return result


def read_recorded_queries(reports):
    """Return the set of recorded queries for each gate ID."""
    queries = {}
    for line in _get_record_path(reports).read_text("utf-8").splitlines():
        gate_id, used = json.loads(line)
        queries.setdefault(gate_id, set()).update(used)
    return queries


def _get_record_path(reports):
    return Path(reports).with_name("queries.jsonl")
