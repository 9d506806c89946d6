"""Importing the `kubernetes` package late has no effect on a user's checks."""

import pytest

from selftests.session.suite import suite

USERS_CHECKS = """
import pathlib
from concurrent.futures import ThreadPoolExecutor

class Audit:
    def __init__(self):
        self.file = open(pathlib.Path(__file__).with_name("audit.txt"), "w")
        self.cycle = self

    def __del__(self):
        self.file.close()

def test_writes_a_file_that_only_the_garbage_collector_closes(kube):
    from kubernetes import client
    audit = Audit()
    audit.file.write(f"{len(client.CoreV1Api(kube).list_node().items)} nodes")

def test_uses_the_rest_of_the_package_in_threads(kube):
    import kubernetes
    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(lambda _: kubernetes.watch.Watch(), range(4)))
"""


@pytest.mark.thorough
def test_a_users_check_can_use_threads_and_its_objects_are_finalized(tmp_path):
    (tmp_path / "test_own.py").write_text(USERS_CHECKS)
    result = suite("--lab", "test_own.py", cwd=tmp_path, fresh=True)
    assert result.status == 0, result.text
    assert (tmp_path / "audit.txt").read_text() == "6 nodes"
