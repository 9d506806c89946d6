"""Makes a user's own phases and gates known to the subcommands that take their names.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import argparse
import os
import sys
from pathlib import Path

from rke2_acceptance.common.workstation.examples import UnknownExampleError, find_lab_inventory
from rke2_acceptance.common.workstation.installation import find_project_root, get_reports_directory
from rke2_acceptance.common.workstation.paths import may_exist
from rke2_acceptance.procedures.gates import use_declarations
from rke2_acceptance.procedures.gates.sources import read_declarations
from rke2_acceptance.procedures.model.declarations import DeclarationError, Declarations
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory
lazy from rke2_acceptance.records.applylog.chain import LOG_FILE
lazy from rke2_acceptance.records.report.overview import read_verified_log
lazy from rke2_acceptance.session.arguments.invocation import DEFAULT_INVENTORY


def load_for_run(options: list[str]) -> str | None:
    """Use the declarations of the cluster that the options name, or return why that fails."""
    try:
        path = _find_inventory(options)
        use_declarations(read_declarations(load_inventory(path) if path else None))
    except (argparse.ArgumentError, DeclarationError, InventoryError, UnknownExampleError) as error:
        return str(error)
    return None


def _find_inventory(options: list[str]) -> Path | None:
    """Return the inventory that a run with these options will use or simulate."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    parser.add_argument("--lab", action="store_true")
    parser.add_argument("--lab-inventory")
    parser.add_argument("--inventory", default=os.environ.get("RKE2_INVENTORY"))
    given = parser.parse_known_args(options)[0]
    if given.lab:
        return find_lab_inventory(given.lab_inventory) if given.lab_inventory else None
    if given.inventory:
        return Path(given.inventory)
    default = find_project_root() / DEFAULT_INVENTORY
    return default if may_exist(default) else None


def load_for_listing(cluster: Cluster | None, reports: str | None) -> None:
    """Use the declarations of the files, or those of the log if the files are not available."""
    if cluster or not reports:
        try:
            use_declarations(read_declarations(cluster))
        except DeclarationError as error:
            print(f"warning: {error}", file=sys.stderr)
        else:
            return
    use_declarations(_read_log(Path(reports or get_reports_directory()), cluster))


def _read_log(reports: Path, cluster: Cluster | None) -> Declarations:
    """Return the declarations in the cluster's log, or without a cluster in the only log."""
    paths = list(reports.glob(f"{cluster.name if cluster else '*'}/{LOG_FILE}"))
    log = read_verified_log(paths[0].parent) if len(paths) == 1 else None
    return log.declarations if log else Declarations()
