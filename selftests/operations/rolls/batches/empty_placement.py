"""A pytest plugin for the fake cluster, which has no API: it has no pods, so every agent fits."""

from rke2_acceptance.operations.roll_checks import batch


def read_placement(_roll):
    yield None
    return batch.build_placement({}, [], {}, [], {})


def pytest_configure():
    batch.read_placement = read_placement
