"""A helper that the tests of the Cilium and pod gates share."""

from selftests.components.deciding import decide


def expect(world, gate, verdict, *fragments, **options):
    """Run the gate and assert its verdict, and that its message contains every fragment."""
    return decide(world, gate, **options).expect(verdict, *fragments)
