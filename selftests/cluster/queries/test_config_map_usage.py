"""The use of a ConfigMap is found on every page of a list of pods."""

import json
from pathlib import Path

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.kube.config_map_usage import ConfigMapUsage, parse_used_names
from rke2_acceptance.cluster.transport.kube.api_transport import fetch_all_pages
from selftests.session.suite import WETOPI


def fetch_page(path, max_bytes):
    name = "second" if "continue=" in path else "first"
    container = {"name": "app", "image": "app", "envFrom": [{"configMapRef": {"name": name}}]}
    pod = {"metadata": {"name": name, "namespace": "platform"}, "spec": {"containers": [container]}}
    metadata = {"resourceVersion": "1", "continue": "token" if name == "first" else ""}
    return 200, json.dumps({"kind": "PodList", "metadata": metadata, "items": [pod]}).encode()


def test_a_long_list_keeps_the_references():
    usage = ConfigMapUsage(load_inventory(Path(WETOPI)), None)
    request = next(usage.used_names.subquery("platform"))
    _, body = fetch_all_pages(fetch_page, request.path, 10_000, slim=request.slim)
    assert parse_used_names(body.decode()) == {"first", "second"}
