"""A reference is never recorded as the name of a person."""

from argparse import Namespace

import pytest

from rke2_acceptance.session.arguments import adoption, parsing

OPTIONS = ("operator", "authorize", "clear_latch", "release_lock")


def parse_option(option, text):
    """Parse the text as the value of this option."""
    if option == "adopt":
        adoption.parse_adopt_options([f"b,c={text}"], None)
    else:
        parsing.normalize_name_options(Namespace(**dict.fromkeys(OPTIONS) | {option: text}))


@pytest.mark.parametrize("option", ["adopt", *OPTIONS])
def test_a_link_is_not_a_name(option):
    with pytest.raises(pytest.UsageError, match="the name is missing"):
        parse_option(option, "https://wiki.example/apply")


@pytest.mark.parametrize("option", ["adopt", "clear_latch", "release_lock"])
@pytest.mark.parametrize("text", ["see https://wiki.example/a", "done at 10:30", r"C:\notes\apply"])
def test_a_colon_inside_a_reference_does_not_end_a_name(option, text):
    with pytest.raises(pytest.UsageError, match="the name is missing"):
        parse_option(option, text)


@pytest.mark.parametrize("option", ["adopt", *OPTIONS])
@pytest.mark.parametrize(
    "text", ["Ada: https://wiki.example", "ada:https://a.example", "4711: at 9:30"]
)
def test_a_name_may_be_followed_by_a_reference(option, text):
    parse_option(option, text)


@pytest.mark.parametrize("content", ["", "# to be filled in\n"])
def test_an_empty_file_of_details_is_not_called_an_inventory(tmp_path, content):
    (tmp_path / "details.yaml").write_text(content)
    with pytest.raises(pytest.UsageError, match="expected details by gate"):
        adoption.parse_adopt_options(["b,c=Ada: the runbook"], str(tmp_path / "details.yaml"))
