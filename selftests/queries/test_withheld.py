"""What people wrote into an object is in no piece of an answer that is shown."""

import json

from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.queries.withholding import withhold_user_fields

ITEM = {
    "metadata": {"name": "shop", "annotations": {"mail": "tulip"}},
    "spec": {"containers": [{"env": [{"value": "tulip"}], "args": ["tulip"]}], "helm": "tulip"},
    "status": {"phase": "Running"},
}


def test_the_rest_stays():
    kept = json.loads(withhold_user_fields(json.dumps(ITEM).encode()))
    assert (kept["metadata"]["name"], kept["status"]) == ("shop", ITEM["status"])


@given(st.text(max_size=3), st.integers(0, 600), st.sampled_from([None, 4]))
def test_wherever_it_is_cut_and_whatever_stands_before_it(before, end, indent):
    text = before + json.dumps(ITEM, indent=indent)[:end]
    assert "tul" not in withhold_user_fields(text.encode()).decode() + excerpt(text)
