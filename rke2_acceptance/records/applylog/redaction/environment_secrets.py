"""Finds secrets in the run's environment variables, before any output is written.

For environment variables and a plugin's options, the endings `_KEY` and `_PAT` mean a secret too.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path

from rke2_acceptance.cluster.queries.secrets import (
    find_proxy_logins,
    is_proxy_variable,
    is_secret_variable,
)
lazy from rke2_acceptance.records.applylog.redaction.redact import REDACTOR


def register_environment_secrets(environment: Mapping[str, str]) -> None:
    """Redact the values of variables with secret-like names, and the passwords of proxies."""
    for value in find_environment_secrets(environment):
        REDACTOR.add_secret(value)
    for name, value in environment.items():
        if is_proxy_variable(name):
            for user, password in find_proxy_logins(value):
                REDACTOR.add_password(password, user)


def find_environment_secrets(environment: Mapping[str, str]) -> Iterator[str]:
    """Yield the values of the variables that have secret-like names, except for paths.

    A path is not a secret, although the file may be.
    """
    for name, value in environment.items():
        if is_secret_variable(name) and not _is_path(value):
            yield value


def _is_path(value: str) -> bool:
    """Return whether the value is an existing path or starts in an existing top directory."""
    try:
        # A key in base64 can start with a slash too, but not with the name of a directory.
        path = Path(value)
        return path.exists() or (path.is_absolute() and Path(*path.parts[:2]).exists())
    except OSError, ValueError:
        return False
