"""What the tests of Cilium's gates, and of the pods', have in common."""

from selftests.subjects.deciding import decide


def expect(world, gate, verdict, *said, **given):
    """The gate comes to that verdict, with all of these words."""
    decided = decide(world, gate, **given)
    assert decided.verdict == verdict, decided.text
    assert all(each in decided.text for each in said), decided.text
    return decided
