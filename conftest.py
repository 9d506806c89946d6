"""Load the suite's pytest plugins."""

pytest_plugins = ["rke2_acceptance.session.plugin", "rke2_acceptance.lab.plugin"]
