"""An exception in a user's gate names the user's line and does not blame the suite."""

import re

import pytest

from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.session.outcomes import format_error


def test_an_attribute_error_names_the_line_in_the_test():
    with pytest.raises(AttributeError) as caught:
        _ = get_gate("0.7").nonesuch
    assert re.fullmatch(
        r"the test raised AttributeError: .*test_blame.py:\d+\)", format_error(caught.value)
    )


def test_an_error_inside_the_package_is_a_defect():
    with pytest.raises(KeyError) as caught:
        get_gate("nonesuch")
    assert format_error(caught.value).startswith("a bug in this suite")
