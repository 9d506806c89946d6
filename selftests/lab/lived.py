"""Tests that are coroutines of a living world."""

import inspect

from selftests.lab.living import live


def lived(fault=None):
    """Run the test with a `lab`, which has that fault with the test's parameter `how`."""

    def decorate(test):
        def run(**given):
            live(lambda lab: test(lab, **given), *([(fault, given["how"])] if fault else []))

        run.__signature__ = inspect.Signature([*inspect.signature(test).parameters.values()][1:])
        return run

    return decorate
