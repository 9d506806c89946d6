"""Tests that the error for a value that looks correct names the hidden cause."""

import pytest

from rke2_acceptance.cluster.inventory import document, values


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("```yaml\nport: 22\n```", "f:1: .* a backtick"),
        ('port: "22"', "remove the quotes"),
        ("port: 22\u00a0", r"f:1: .*U\+00A0"),
        ("port:\u00a022", r"f:1: .*U\+00A0"),
        ("\u00a0\u00a0port: 22", r"f:1: .*U\+00A0"),
        ("name: a\nport:\u00a022\nuser: b", "f:2: is not valid YAML.* no-break space"),
        ("port: 2\u200b2", r"found .2\\u200b2."),
        ("port: */web-0", "in quotes"),
        ("port: *-web", "in quotes"),
        ("port: {object: *}", "in quotes"),
    ],
)
def test_the_message_names_the_cause(text, cause):
    with pytest.raises(document.InventoryError, match=cause):
        values.read_port(
            document.parse_document(text.encode(), "f").as_table(("name", "port")).require("port")
        )
