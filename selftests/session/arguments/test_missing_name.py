"""A reference or a placeholder is never recorded as the name of a person."""

from argparse import Namespace

import pytest

from rke2_acceptance.session.arguments import adoption, parsing
from selftests.session.suite import begin

OPTIONS = ("operator", "authorize", "clear_latch", "release_lock")


def parse_option(option, text, **switches):
    """Parse the text as the value of this option."""
    if option == "adopt":
        adoption.parse_adopt_options([f"b,c={text}"], None)
    else:
        values = dict.fromkeys([*OPTIONS, "lab", "plan"]) | {option: text} | switches
        parsing.normalize_name_options(Namespace(**values))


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


@pytest.mark.parametrize("option", ["adopt", *OPTIONS])
@pytest.mark.parametrize("name", ["NAME", "name", " <NAME> ", "${NAME}"])
def test_the_placeholder_is_not_a_name(option, name):
    text = name if option in {"operator", "authorize"} else f"{name}: it was repaired"
    with pytest.raises(pytest.UsageError, match="is a placeholder"):
        parse_option(option, text)


@pytest.mark.parametrize("option", OPTIONS)
@pytest.mark.parametrize("switch", ["lab", "plan"])
def test_a_rehearsal_and_a_plan_accept_the_placeholder(option, switch):
    parse_option(option, "NAME: it was repaired", **{switch: True})


@pytest.mark.parametrize("option", ["adopt", *OPTIONS])
@pytest.mark.parametrize("text", ["Nameer: done", "Ada Name: done", "Ada: the NAME column"])
def test_a_name_may_contain_the_placeholder(option, text):
    parse_option(option, text)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "command",
    [
        "run f6 --authorize=NAME",
        "run 0.3 --attest=0.3=seen --operator=NAME",
        "adopt b --by=NAME --record=wiki",
        "--clear-latch=NAME:repaired",
        "restore before --keep-data --authorize=NAME",
        "upgrade watch --authorize=NAME",
        "maintenance status --operator=NAME",
    ],
)
def test_every_command_refuses_the_placeholder_before_it_writes_anything(tmp_path, command):
    target = (f"--inventory={tmp_path / 'never-read.yaml'}", f"--reports={tmp_path}")
    result = begin(*command.split(), *target, is_command=True)()
    assert result.status == 4, result.text
    assert '"NAME" is a placeholder' in result.text
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("content", ["", "# to be filled in\n"])
def test_an_empty_file_of_details_is_not_called_an_inventory(tmp_path, content):
    (tmp_path / "details.yaml").write_text(content)
    with pytest.raises(pytest.UsageError, match="expected details by gate"):
        adoption.parse_adopt_options(["b,c=Ada: the runbook"], str(tmp_path / "details.yaml"))
