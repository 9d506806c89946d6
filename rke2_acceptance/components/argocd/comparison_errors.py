"""The advice for a ComparisonError, which stays for some minutes after its cause is repaired."""

from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.argocd.errors import (
    COMPARISON_ERRORS,
    CREDENTIAL_REFUSED,
    find_known_error,
)

_REFRESH_ADVICE: Final = (
    "The error is from the last comparison, and stays for up to 5 minutes after a repair. "
    "To compare now, which also deploys any new commit, refresh the Application:"
)


def advise_refresh(finding: Finding, command: str) -> Finding:
    """Return the finding with the command that compares the Application again as its last step."""
    steps = (Fix(_REFRESH_ADVICE, Effect.CHANGES_ETCD), Fix(command, Effect.CHANGES_ETCD))
    return finding.copy_with(fix=(*finding.fix, *steps))


def refer_to_credential_gate(finding: Finding, message: str) -> Finding:
    """Advise a new credential only if G.5, which tests the current one, fails too."""
    if find_known_error(message, COMPARISON_ERRORS) is not CREDENTIAL_REFUSED:
        return finding
    repair = "If G.5 fails too, repair the credential as it says. If G.5 passes, only refresh."
    return finding.copy_with(fix=(Fix(repair, Effect.CHANGES_ETCD),))
