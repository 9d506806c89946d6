"""Asks the servers whether a restore or a restore drill has ended, which the log may not know."""

from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.records.applylog.restore import OPEN_RESTORE, OUTCOME
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.freeze import has_recovered
lazy from rke2_acceptance.operations.restore.observation import RestoreObserver
lazy from rke2_acceptance.operations.restore.takeover import find_outcome
lazy from rke2_acceptance.session.run_state import RunState


def find_open_restore(run: RunState) -> str:
    """Return the id of the log's open restore, or "" if there is none or it has ended.

    An end that the servers confirm is logged, so that no later run has to ask again.
    """
    restore_id = run.ledger.read().open_restore
    # Only SSH can show that a restore has ended.
    if not restore_id or run.cluster.is_api_only:
        return restore_id
    observer = RestoreObserver(run.cluster, PathLookupClient(run.cluster, run.client))
    outcome = find_outcome(restore_id, observer.observe(Attempt()))
    if not outcome:
        return restore_id
    run.log_step("the restore has ended", state="done", **{OPEN_RESTORE: "", OUTCOME: outcome})
    run.add_note(f"the restore {restore_id} was ended from another workstation")
    return ""


def have_servers_recovered(run: RunState) -> bool:
    """Return whether every server is unsealed, runs and votes again after a restore drill."""
    observer = RestoreObserver(run.cluster, PathLookupClient(run.cluster, run.client))
    return has_recovered(run.cluster, observer.observe(Attempt()))
