"""A fake client that replies with captured output, chosen by the command's prefix."""

from datetime import UTC, datetime

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand

AT = datetime(2026, 12, 1, 4, 0, tzinfo=UTC)


def build_command_result(request, capture):
    """Return the capture as the result of the request."""
    stdout, stderr = capture.stdout.encode(), capture.stderr.encode()
    return CommandResult(request, capture.rc, stdout, stderr, AT, 0.1)


class CaptureClient:
    """A client that replies to a command with the capture of its longest matching prefix."""

    def __init__(self, captures):
        self.asked = []
        self._captures = captures

    def send(self, requests):
        self.asked += requests
        return {request: self._answer(request) for request in requests}

    def refresh(self, requests):
        return self.send(requests)

    def _answer(self, request):
        assert isinstance(request, HostCommand)
        prefixes = [prefix for prefix in self._captures if request.command.startswith(prefix)]
        return build_command_result(request, self._captures[max(prefixes, key=len)])
