"""A simulation of ansible-playbook in the virtual environment on ops01."""

from rke2_acceptance.lab.components.preconditions.bastion import get_checkout_dir
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def ansible_playbook(call: Invocation) -> int:
    """Simulate `ansible-playbook --version`."""
    if call.arguments != ("--version",):
        raise UsageError("usage: ansible-playbook [-h] [--version] …", 2)
    checkout = get_checkout_dir(call.world)
    library = f"{checkout}/.venv/lib/python3.12/site-packages/ansible"
    call.print_lines(f"ansible-playbook [core {call.world.operations.versions['ansible-core']}]")
    call.print_lines("  config file = None")
    call.print_lines(f"  ansible python module location = {library}")
    call.print_lines(f"  executable location = {checkout}/.venv/bin/ansible-playbook")
    call.print_lines("  python version = 3.12.3 (main, Aug 14 2026, 17:47:21) [GCC 13.3.0]")
    call.print_lines("  jinja version = 3.1.6")
    return 0
