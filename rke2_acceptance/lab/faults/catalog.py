"""Imports all faults, from this package and from each component's `*faults.py`."""

from importlib import import_module
from pathlib import Path

from rke2_acceptance.lab.faults import api, drills, hosts
from rke2_acceptance.lab.faults.registry import FAULTS

__all__ = ["FAULTS", "api", "drills", "hosts"]

for _file in sorted(Path(__file__).parents[1].glob("components/*/*faults.py")):
    import_module(f"rke2_acceptance.lab.components.{_file.parent.name}.{_file.stem}")
