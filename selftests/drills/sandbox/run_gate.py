"""A helper that runs the test function of a gate that creates pods, and then cleans up."""

import inspect
from annotationlib import Format
from typing import Any

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.pods.dns import Dns
from tests.d2 import test_2_pods


def run_gate(api, gate):
    """Run a gate against the fake API, clean up, and return its verdict, message and facts."""
    (body,) = (
        function
        for name, function in vars(test_2_pods).items()
        if name.startswith("test_") and any(mark.args == (gate,) for mark in function.pytestmark)
    )
    sandbox, facts = api.trial(gate), dict[str, Any]()
    fixtures = {
        "sandbox": sandbox,
        "dns": Dns(api.cluster, api),
        "cluster": api.cluster,
        "record": facts.__setitem__,
    }
    try:
        body(
            **{
                name: fixtures[name]
                for name in inspect.signature(body, annotation_format=Format.STRING).parameters
            }
        )
    except AssertionError as error:
        verdict, message = "FAIL", str(error)
    except InconclusiveError as error:
        verdict, message = "UNKNOWN", str(error)
    else:
        verdict, message = "PASS", ""
    finally:
        sandbox.clean_up()
    assert api.objects == {}
    return verdict, message, facts
