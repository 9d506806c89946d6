"""An expired login to Argo CD, which stays renewed in later runs of the same lab.

The lab of a `--lab` run ends with that run, so its user has no chance to run the printed
`argocd login`. The lab's operator runs it instead, but only after a run has met the expired login.
"""

from pathlib import Path

from rke2_acceptance.lab.components.argocd.state import ArgoCdState

_REFUSED_FILE = "argocd-login-refused"
_RENEWED_FILE = "argocd-login-renewed"


def restore_login(state: ArgoCdState, directory: Path) -> None:
    """Restore the login that an earlier run renewed, and record later changes in the directory."""
    if state.operator_renews_login:
        state.login_directory = directory
        state.logged_in = (directory / _RENEWED_FILE).exists()


def record_refusal(state: ArgoCdState) -> None:
    """Record that the CLI has reported the expired login."""
    if state.login_directory:
        (state.login_directory / _REFUSED_FILE).touch(mode=0o600)


def log_in(state: ArgoCdState) -> None:
    """Renew the login."""
    state.logged_in = True
    if state.login_directory:
        (state.login_directory / _RENEWED_FILE).touch(mode=0o600)


def log_in_after_refusal(state: ArgoCdState) -> None:
    """Renew the login if the CLI has reported that it expired, as an operator would."""
    if state.login_directory and (state.login_directory / _REFUSED_FILE).exists():
        log_in(state)
