"""A decorator for async tests that need a running world with one parametrized fault."""

import inspect
from annotationlib import Format

from selftests.lab.live_world import run_live


def live_fault_test(fault=None):
    """Return a decorator that runs an async test in a live world, passed as `lab`.

    If `fault` is parameters, it is injected with the test's parameter `how`.
    """

    def decorate(test):
        def run(**parameters):
            run_live(
                lambda lab: test(lab, **parameters),
                *([(fault, parameters["how"])] if fault else []),
            )

        run.__signature__ = inspect.Signature(
            [*inspect.signature(test, annotation_format=Format.STRING).parameters.values()][1:]
        )
        return run

    return decorate
