"""An asker whose hosts answer with captures, by how the command begins."""

from datetime import UTC, datetime

from rke2_acceptance.queries.requests import CommandResult, HostCommand

AT = datetime(2026, 12, 1, 4, 0, tzinfo=UTC)


def output(request, capture):
    """The capture as the answer to a request."""
    stdout, stderr = capture.stdout.encode(), capture.stderr.encode()
    return CommandResult(request, capture.rc, stdout, stderr, AT, 0.1)


class Answering:
    """Answers a command with the capture of the longest text that it begins with."""

    def __init__(self, captures):
        self.asked = []
        self._captures = captures

    def send(self, requests):
        self.asked += requests
        return {each: self._answer(each) for each in requests}

    def refresh(self, requests):
        return self.send(requests)

    def _answer(self, request):
        assert isinstance(request, HostCommand)
        fitting = [start for start in self._captures if request.command.startswith(start)]
        return output(request, self._captures[max(fitting, key=len)])
