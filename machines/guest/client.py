"""The client that `rke2` commands use to call the local supervisor, with RKE2's error texts."""

from __future__ import annotations

import http.client
import os
from typing import Any, Final

from . import journal, supervisor
from .paths import TOKEN

REQUEST_TIMEOUT_SECONDS: Final = 120.0
"""The request timeout, which is the same as that of the real command."""


class FatalError(Exception):
    """An error that the real command prints after `Error: ` before it exits with status 1."""


def call_local_supervisor(method: str, path: str, body: object = None) -> Any:
    """Call the local supervisor and return its decoded response.

    Raises:
        FatalError: The request failed. The message matches the real command's.
    """
    token = _read_token()
    url = f"{supervisor.LOCAL_URL}{path}"
    try:
        return supervisor.call_supervisor(
            supervisor.LOCAL_URL, method, path, token, body=body, timeout=REQUEST_TIMEOUT_SECONDS
        )
    except ConnectionRefusedError:
        raise FatalError(
            f'failed to get CA certs: Get "{supervisor.LOCAL_URL}/cacerts": '
            f"dial tcp 127.0.0.1:{supervisor.PORT}: connect: connection refused"
        ) from None
    except TimeoutError:
        raise FatalError(
            f'{method.capitalize()} "{url}": context deadline exceeded '
            "(Client.Timeout exceeded while awaiting headers)"
        ) from None
    except supervisor.SupervisorError as error:
        if error.status == http.client.UNAUTHORIZED:
            raise FatalError("see server log for details: not authorized") from None
        raise FatalError(
            f"see server log for details: Internal error occurred: {error.text}"
        ) from None
    except (OSError, http.client.HTTPException) as error:
        raise FatalError(f'{method.capitalize()} "{url}": {error}') from None


def report_fatal_error(error: FatalError) -> int:
    """Log the error as the real command does and return the exit status 1."""
    journal.fatal(f"Error: {error}")
    return 1


def _read_token() -> str:
    """Return the password in the server's token file, or raise `FatalError` if unreadable."""
    try:
        return TOKEN.read_text().strip().split(":")[-1]
    except OSError as error:
        description = os.strerror(error.errno or 0).lower()
        raise FatalError(f"open {TOKEN}: {description}") from None
