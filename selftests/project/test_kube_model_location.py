"""Each Kubernetes kind has one model, and all models are in `cluster/queries/kube/`.

A model is recognized by its structure, whatever its name. Other packages may add methods to a
model in a subclass, and may copy values into a plain dataclass, which parses nothing.
"""

import ast
import re
from collections import Counter

import pytest

from selftests.project.tree import modules, parsed

PACKAGE = "rke2_acceptance.cluster.queries.kube"
# The labs are the server side, which builds objects and does not parse them.
SERVERS = ("rke2_acceptance.lab.", "lab.", "machines.")
EXCEPTIONS = {
    # crictl's sandboxes have metadata too, but they are objects of the container runtime.
    "rke2_acceptance.components.restore_drill.verification:PodSandbox",
    # A plugin's ExecCredential has a version, but the API does not serve it.
    "rke2_acceptance.cluster.transport.kube.exec_plugin:ExecPlugin",
    # The example role is a file of this package.
    "rke2_acceptance.operations.health.permissions:['metadata']",
    # F2.pre validates a user's manifest, and needs the line of each value for its errors.
    "rke2_acceptance.components.ceph.csi.config_files:['apiVersion']",
    "rke2_acceptance.components.ceph.csi.config_files:['metadata']",
    # A card names an object of any kind that a user's own test has read.
    "rke2_acceptance.session.checks.comparisons:['metadata']",
    # The transport joins the pages of any list, and passes their items on unparsed.
    "rke2_acceptance.cluster.transport.kube.api_transport:['metadata']",
}
JSON_BASES = {"JsonModel", "Struct", "TypedDict"}
# Fields that only Kubernetes' objects have, as attributes and as keys in JSON.
API_FIELDS = {
    "metadata": "metadata",
    "api_version": "apiVersion",
    "container_statuses": "containerStatuses",
    "creation_timestamp": "creationTimestamp",
    "deletion_timestamp": "deletionTimestamp",
    "match_expressions": "matchExpressions",
    "node_info": "nodeInfo",
    "observed_generation": "observedGeneration",
    "owner_references": "ownerReferences",
    "ready_replicas": "readyReplicas",
}


def list_classes(tree):
    return [node for node in ast.walk(tree) if isinstance(node, ast.ClassDef)]


def list_fields(definition):
    """Return the names of a class's fields, without its class variables."""
    return {
        ast.unparse(statement.target)
        for statement in definition.body
        if isinstance(statement, ast.AnnAssign)
        and not ast.unparse(statement.annotation).startswith("ClassVar")
    }


def list_imported_models(tree):
    """Return the names that a module imports from the package of the models."""
    return {
        alias.asname or alias.name
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(PACKAGE)
        for alias in node.names
    }


def get_key_that_is_read(node):
    """Return the key in `item["key"]` or `item.get("key")`, or None for any other code."""
    match node:
        case ast.Subscript(slice=ast.Constant(key), ctx=ast.Load()):
            return key
        case ast.Call(func=ast.Attribute(attr="get"), args=[ast.Constant(key), *_]):
            return key
    return None


def find_models(tree):
    """Yield the classes that model a Kubernetes object, and the keys that are read without one."""
    models = list_imported_models(tree)
    json_classes = set(JSON_BASES)
    for definition in list_classes(tree):
        fields = list_fields(definition)
        bases = {
            word for base in definition.bases for word in re.findall(r"\w+", ast.unparse(base))
        }
        if bases & json_classes:
            json_classes.add(definition.name)
        if bases & models:
            models.add(definition.name)
        has_api_shape = {"spec", "status"} <= fields or {"kind", "items"} <= fields
        if (
            (definition.name in models and fields)
            or (definition.name in json_classes and has_api_shape)
            or fields & API_FIELDS.keys()
        ):
            yield definition.name
    for node in ast.walk(tree):
        if (key := get_key_that_is_read(node)) in API_FIELDS.values():
            yield f"[{key!r}]"


@pytest.mark.thorough
def test_no_kubernetes_object_is_modelled_outside_the_package():
    found = {
        f"{name}:{model}"
        for name, path in modules().items()
        if not name.startswith((PACKAGE, *SERVERS))
        for model in find_models(parsed(path))
    }
    assert found == EXCEPTIONS, f"add the fields that you need to the model in {PACKAGE}"


@pytest.mark.thorough
def test_no_kind_has_two_models():
    kinds = Counter(
        statement.value.value
        for name, path in modules().items()
        if not name.startswith(SERVERS)
        for definition in list_classes(parsed(path))
        for statement in definition.body
        if isinstance(statement, ast.AnnAssign) and ast.unparse(statement.target) == "kind_name"
    )
    assert {"Pod", "Node", "Deployment"} <= kinds.keys()
    assert [kind for kind, count in kinds.items() if count > 1] == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("class Thing(JsonModel):\n metadata: dict", ["Thing"]),
        ("class Thing(msgspec.Struct):\n spec: dict\n status: dict", ["Thing"]),
        ("class Base(JsonModel): pass\nclass Rows(Base):\n kind: str\n items: list", ["Rows"]),
        ("@dataclass\nclass Counts:\n ready_replicas: int", ["Counts"]),
        (f"from {PACKAGE}.model import Object as O\nclass Route(O):\n host: str", ["Route"]),
        (f"from {PACKAGE} import nodes\nclass Mine(nodes.Lease):\n extra: int", ["Mine"]),
        ("name = item['metadata']['name']", ["['metadata']"]),
        ("owners = item.get('ownerReferences', [])", ["['ownerReferences']"]),
        (f"from {PACKAGE}.nodes import Lease\nclass Mine(Lease):\n def age(self): pass", []),
        ("class Member(JsonModel):\n name: str\n status: str", []),
        ("patch = {'metadata': {'labels': {}}}", []),
    ],
)
def test_a_model_is_recognized_by_its_structure(source, expected):
    assert list(find_models(ast.parse(source))) == expected
