"""Real Git checkouts that stand in for the workstation's and the bastion's."""

from dataclasses import replace

from selftests.components.preconditions.git_helpers import clone, make_checkout

BASTION = "wetopi-ops01"


def merge(checkout, files):
    """Commit the files, as if they had been merged and pulled."""
    commit = checkout.commit("Change the settings", **files)
    checkout.fetch()
    return commit


class TwoCheckouts:
    """Two checkouts at the same commit, and the inventory that names them."""

    def __init__(self, directory):
        self.workstation = make_checkout(directory / "workstation")
        self.bastion = clone(self.workstation)
        operations = {"infrastructure": str(self.bastion.path)}
        self.cluster = replace(self.workstation.cluster(), operations=operations)
