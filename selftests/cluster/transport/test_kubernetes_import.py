"""The quick import of the `kubernetes` package changes neither its classes nor pydantic."""

import subprocess
import sys

import pytest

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
