"""Repeats a passing check with the reply to one of its requests spoiled, for each request in turn.

The lab answers each request only once, and the repetitions use the recorded replies.
"""

import json
import re
from contextlib import contextmanager
from dataclasses import replace

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ExecResult,
    HostCommand,
    HttpResponse,
)
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError

_COMMAND_REPLIES = {
    "missing": (127, b"sh: 1: it: not found\n"),
    "forbidden": (1, b"sudo: a password is required\n"),
    "empty": (0, b""),
}
WAYS = tuple(_COMMAND_REPLIES)
MISSING = ("missing",)
EMPTY = ("empty",)


def _spoil(result, way):
    """Return the result as it would be if its subject were missing, forbidden or empty."""
    if isinstance(result, CommandResult | ExecResult):
        status, error = _COMMAND_REPLIES[way]
        return replace(result, rc=status, stdout=b"", stderr=error)
    if not isinstance(result, HttpResponse):
        return result
    if way == "empty":
        return replace(result, status=200, body=b"")
    if way == "forbidden":
        return replace(result, status=403, body=b'{"reason": "Forbidden", "message": "no"}')
    if result.body.startswith(b"{") and "items" in (document := json.loads(result.body)):
        return replace(result, body=json.dumps(document | {"items": []}).encode())
    name = result.request.path.partition("?")[0].rpartition("/")[2]
    body = json.dumps({"reason": "NotFound", "details": {"name": name}})
    return replace(result, status=404, body=body.encode())


class Replay:
    """Records what a client receives, and repeats it with the replies of one subject spoiled."""

    def __init__(self, client):
        self._client = client
        self._send = client._send_in_parallel
        self._recorded = {}
        self._subjects = {}
        self._spoiled = (None, None)
        words = {str(word) for node in client.cluster.nodes for word in (node.name, node.address)}
        self._node_words = re.compile("|".join(map(re.escape, sorted(words, reverse=True))))

    def _name_subject(self, request):
        """Return a text that is the same for the requests that differ only in their node."""
        if isinstance(request, HostCommand):
            text = request.command
        else:
            text = getattr(request, "path", None) or str(getattr(request, "command", "port"))
        return self._node_words.sub("NODE", text)

    def send(self, requests, **_options):
        """Return the result of each request, like the client's own method that it replaces."""
        if missing := [request for request in requests if request not in self._recorded]:
            self._recorded.update(self._send(missing))
        results = {request: self._recorded[request] for request in requests}
        for request, result in results.items():
            subject = self._name_subject(request)
            if isinstance(result, CommandResult | ExecResult | HttpResponse):
                self._subjects[subject] = None
            if subject == self._spoiled[0]:
                results[request] = _spoil(result, self._spoiled[1])
        return results.items()

    def _run(self, check, subject=None, way=None):
        """Return what a passing check has disclosed, or None if it did not pass."""
        self._spoiled = (subject, way)
        self._client.clear_cache()
        try:
            facts = check()
        except CheckFailedError, InconclusiveError:
            if subject is None:
                raise
            return None
        finally:
            self._spoiled = (None, None)
            self._client.pop_evidence()
        return facts.get("remarks"), facts.get("left_out"), facts.get("notes")

    def list_silent_passes(self, check, harmless):
        """Return each way and subject with which the check passes without saying anything new.

        Args:
            check: Returns its facts, or raises if it does not pass.
            harmless: The ways and a pattern for each subject that the check can do without.
        """
        self._subjects.clear()
        healthy = self._run(check)
        return [
            (way, subject)
            for subject in list(self._subjects)
            for way in WAYS
            if not any(way in ways and re.search(pattern, subject) for ways, pattern in harmless)
            and self._run(check, subject, way) == healthy
        ]


@contextmanager
def replay(client):
    """Provide a `Replay` through which the client sends everything, without bundling commands."""
    recorder = Replay(client)
    client._send_in_parallel = recorder.send
    client.prefetch = lambda _requests: None
    try:
        yield recorder
    finally:
        del client._send_in_parallel, client.prefetch
