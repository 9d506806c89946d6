"""A fake Kubernetes API that serves responses from a dictionary."""

from machines.guest.api import ApiError


class FakeApi:
    """A fake API that serves GET requests from a dictionary and records all other requests."""

    def __init__(self, answers):
        self.answers = answers
        self.changes = []

    def request(self, method, path, body=None, patch="merge"):
        del patch
        if method != "GET":
            self.changes.append((method, path, body))
            if path in self.answers.get("refuse", ()) and method == "PATCH":
                raise ApiError(404, "not found")
            return {}
        return self.answers[path.partition("?")[0]]
