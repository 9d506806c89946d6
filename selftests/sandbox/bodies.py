"""Runs the body of a gate that makes pods, and removes what it made."""

import importlib.util
import inspect
from functools import cache
from typing import Any

from rke2_acceptance.components.pods.dns import Dns
from rke2_acceptance.inventory.verdicts import InconclusiveError
from selftests.project.tree import ROOT


@cache
def module():
    spec = importlib.util.spec_from_file_location("d2_pods", ROOT / "tests" / "d2" / "test_pods.py")
    assert spec is not None
    assert spec.loader is not None
    found = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(found)
    return found


def decide(api, gate):
    """Verdict, what was said, and what was recorded; whatever was made is removed again."""
    (body,) = (
        each
        for name, each in vars(module()).items()
        if name.startswith("test_") and any(mark.args == (gate,) for mark in each.pytestmark)
    )
    trial, facts = api.trial(gate), dict[str, Any]()
    given = {
        "trial": trial,
        "dns": Dns(api.cluster, api),
        "cluster": api.cluster,
        "record": facts.__setitem__,
    }
    try:
        body(**{name: given[name] for name in inspect.signature(body).parameters})
    except AssertionError as error:
        verdict, said = "FAIL", str(error)
    except InconclusiveError as error:
        verdict, said = "UNKNOWN", str(error)
    else:
        verdict, said = "PASS", ""
    finally:
        trial.clean_up()
    assert api.objects == {}
    return verdict, said, facts
