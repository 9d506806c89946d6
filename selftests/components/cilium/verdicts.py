"""A helper that the tests of the Cilium and pod gates share."""

from selftests.components.gate_runner import run_gate


def expect(world, gate, verdict, *fragments, **options):
    """Run the gate and assert its verdict, and that its message contains every fragment."""
    return run_gate(world, gate, **options).expect(verdict, *fragments)
