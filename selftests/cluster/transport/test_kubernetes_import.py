"""The quick import of the `kubernetes` package changes neither its classes nor pydantic."""

import subprocess
import sys

import pytest

from selftests.session.suite import suite

SCRIPT = """
import pydantic, pydantic_core, pytest
from kubernetes import client
from rke2_acceptance.cluster.transport.lazy_kubernetes import import_kubernetes_client

before = dict(pydantic.BaseModel.model_config)
import_kubernetes_client()
core = client.CoreV1Api(client.ApiClient())
assert not hasattr(client, "NoSuchApi")
assert pydantic.BaseModel.model_config == before
assert not client.V1Pod.__pydantic_complete__

pod = client.V1Pod(spec={"containers": [{"name": "web"}]})
assert pydantic_core.to_jsonable_python([pod.spec])[0]["containers"][0]["name"] == "web"
assert pod == client.V1Pod.from_json(pod.to_json())
with pytest.raises(pydantic.ValidationError):
    client.V1Container(name=1)
with pytest.raises(pydantic.ValidationError):
    client.V1Taint(key="no effect")
with pytest.raises(pydantic.ValidationError):
    core.read_node(name=1)
"""


@pytest.mark.thorough
def test_models_are_built_on_first_use_and_still_validate():
    subprocess.run([sys.executable, "-c", SCRIPT], check=True)


REST_OF_THE_PACKAGE = """
import sys
from rke2_acceptance.cluster.transport.lazy_kubernetes import import_kubernetes_client

client = import_kubernetes_client()
assert "kubernetes.config" not in sys.modules
{first_use}
import kubernetes

assert kubernetes.client is client
assert kubernetes.__version__
assert kubernetes.config.load_kube_config and kubernetes.dynamic.DynamicClient
assert kubernetes.watch.Watch and kubernetes.stream.stream and kubernetes.utils.parse_quantity
assert not hasattr(kubernetes, "no_such_module")
"""


@pytest.mark.thorough
@pytest.mark.parametrize(
    "first_use", ["from kubernetes import *", "from kubernetes.dynamic import DynamicClient"]
)
def test_the_rest_of_the_package_is_imported_on_first_use(first_use):
    script = REST_OF_THE_PACKAGE.format(first_use=first_use)
    subprocess.run([sys.executable, "-c", script], check=True)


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
def test_a_users_check_notices_nothing_of_the_quick_import(tmp_path):
    (tmp_path / "test_own.py").write_text(USERS_CHECKS)
    result = suite("--lab", "test_own.py", cwd=tmp_path, fresh=True)
    assert result.status == 0, result.text
    assert (tmp_path / "audit.txt").read_text() == "6 nodes"
