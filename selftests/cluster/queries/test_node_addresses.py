"""An invalid address concerns only the node that reports it."""

import json

import pytest

from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.common.findings.verdicts import InconclusiveError


def test_an_invalid_address_does_not_hide_the_other_nodes():
    items = [
        {
            "kind": "Node",
            "metadata": {"name": name},
            "spec": {},
            "status": {"addresses": [{"type": "InternalIP", "address": address}]},
        }
        for name, address in (("good", "192.0.2.1"), ("bad", "$(id)"))
    ]
    good, bad = parse_nodes(json.dumps({"apiVersion": "v1", "kind": "List", "items": items})).nodes
    assert good.addresses == ("192.0.2.1",)
    with pytest.raises(InconclusiveError, match="bad: its InternalIP is not valid"):
        _ = bad.addresses
