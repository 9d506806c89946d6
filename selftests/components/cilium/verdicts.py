"""What the tests of Cilium's gates, and of the pods', have in common."""

from selftests.components.deciding import decide


def expect(world, gate, verdict, *said, **given):
    """The gate comes to that verdict, with all of these words."""
    return decide(world, gate, **given).expect(verdict, *said)
