"""Tests that the free-form fields of an object never appear in output that is shown."""

import json

from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import excerpt, withhold_user_fields

ITEM = {
    "metadata": {"name": "shop", "annotations": {"mail": "tulip"}},
    "spec": {"containers": [{"env": [{"value": "tulip"}], "args": ["tulip"]}], "helm": "tulip"},
    "status": {"phase": "Running"},
}


def test_other_fields_are_kept():
    redacted = json.loads(withhold_user_fields(json.dumps(ITEM).encode()))
    assert (redacted["metadata"]["name"], redacted["status"]) == ("shop", ITEM["status"])


@given(st.text(max_size=3), st.integers(0, 600), st.sampled_from([None, 4]))
def test_fields_are_withheld_from_truncated_or_prefixed_json(prefix, end, indent):
    text = prefix + json.dumps(ITEM, indent=indent)[:end]
    assert "tul" not in withhold_user_fields(text.encode()).decode() + excerpt(text)


def test_the_values_that_an_application_set_gives_its_template_are_withheld():
    spec = {
        "generators": [{"list": {"elements": [{"motto": "gearbox"}]}}],
        "templatePatch": "gearbox",
    }
    body = json.dumps({"kind": "ApplicationSet", "spec": spec}).encode()
    assert b"gearbox" not in withhold_user_fields(body)
