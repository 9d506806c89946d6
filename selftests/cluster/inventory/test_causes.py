"""Tests that the error for a value that looks correct names the hidden cause."""

import pytest

from rke2_acceptance.cluster.inventory import document, values


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("```yaml\nport: 22\n```", "Markdown fence"),
        ('port: "22"', "remove the quotes"),
        ("port: 22\u00a0", r"no-break space \(U\+00A0\)"),
        ("port:\u00a022", "no-break space"),
        ("\u00a0\u00a0port: 22", "no-break space"),
        ("name: a\nport:\u00a022\nuser: b", "no-break space"),
        ("port: 2\u200b2", "zero width space"),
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
