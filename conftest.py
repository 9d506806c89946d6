"""Loads the suite's plugins; no logic here."""

pytest_plugins = ["rke2_acceptance.session.plugin", "rke2_acceptance.lab.plugin"]
