"""Fixtures for the tests of the restore drill."""

import pytest

from selftests.components.restore_drill.fake_servers import FakeServers
from selftests.components.restore_drill.test_preflight import SECRET


@pytest.fixture(scope="session")
def token_file(tmp_path_factory):
    path = tmp_path_factory.mktemp("token") / "node-token"
    path.write_text(SECRET)
    return path


@pytest.fixture
def servers(monkeypatch, token_file):
    return FakeServers(monkeypatch, token_file)
