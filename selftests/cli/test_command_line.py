"""The subcommands translate into pytest's options, and older command lines still reach pytest."""

import json
import shlex
from functools import cache

import pytest

from rke2_acceptance.cli.usage import SUBCOMMANDS
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.procedures.gates import GATES, source_file


@pytest.mark.parametrize("line", ["--help", "-h", "help", "--lab --help"])
def test_the_help_is_short_and_lists_every_subcommand(command, line):
    status, output, arguments = command(line)
    assert (status, arguments) == (0, None)
    assert len(output.splitlines()) <= 40
    assert all(f"\n  {name} " in output for name in SUBCOMMANDS)


@pytest.mark.parametrize("name", SUBCOMMANDS)
def test_each_subcommand_has_a_short_help(command, name):
    status, output, arguments = command(f"{name} --help")
    assert (status, arguments) == (0, None)
    assert output.startswith("usage: ")
    assert name in output.splitlines()[0]
    assert len(output.splitlines()) <= 40


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("run c --lab", "-m gate_c --lab"),
        ("run --lab 0 B gate_c", "-m 'gate_0 or gate_b or gate_c' --lab"),
        ("run b,c", "-m 'gate_b or gate_c'"),
        ("run c.1 C.3,d2.dns", "--gate=C.1,C.3,D2.dns"),
        ("run w C.1", f"--gate=C.1,{','.join(g.id for g in GATES if g.phase.value == 'W')}"),
        ("run --authorize c C.5", "--gate=C.5 --authorize c"),
        ("run -m destructive --authorize=Ana", "-m destructive --authorize=Ana"),
        ("run tests/phase_c", "tests/phase_c"),
        ("plan f6 --inventory e", "--plan -m gate_f6 --inventory e"),
        ("upgrade --lba node a", "-m upgrade_node --rke2-node=a --lba"),
        ("--lab ping", "--ping --lab"),
        ("upgrade node -vvv a", "-m upgrade_node --rke2-node=a -vvv"),
        ("upgrade -rA node --no-header a", "-m upgrade_node --rke2-node=a -rA --no-header"),
        ("run -xk e --color no -l c", "-m gate_c -xk e --color no -l"),
        ("ping --lab", "--ping --lab"),
        ("adopt b,c --by Ana --record 'ticket: 7' --lab", "'--adopt=b,c=Ana: ticket: 7' --lab"),
        ("adopt f6 --by=Ana --not-done='no time'", "'--adopt=f6=not done: Ana, no time'"),
        ("adopt 'b,c=Ana: the wiki'", "'--adopt=b,c=Ana: the wiki'"),
    ],
)
def test_subcommands_translate_into_options(command, line, expected):
    assert command(line) == (0, "", shlex.split(expected))


@pytest.mark.parametrize(
    "line",
    ["", "-m gate_c", "--lab --plan", "tests", "tests/phase_b", "gone.py", "a/b", "pkg --pyargs"],
)
def test_other_command_lines_reach_pytest_unchanged(command, line):
    assert command(line) == (0, "", line.split())


@pytest.mark.parametrize("name", ["run", "plan", "status", "list", "help"])
def test_a_directory_with_tests_wins_over_a_subcommand(command, tmp_path, name):
    (tmp_path / name).mkdir()
    (tmp_path / name / "test_a.py").touch()
    assert command(f"{name} --lab") == (0, "", [name, "--lab"])


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("zzz", "The commands are health, network, preflight, init, run,"),
        ("run D2.dsn", "Did you mean D2.dns?"),
        ("run c -m drill", "not both"),
        ("ping rke-cp01", "takes only options"),
        ("adopt b,c", "--by=NAME"),
        ("adopt b --by", "expected one argument"),
        ("adopt b --by=A:B --record=x", "name only"),
        ("explain etcd-qouta", "Did you mean etcd-quota?"),
        ("health cluster.yaml", "An inventory needs --inventory."),
        ("network server-1", "See `rke2-acceptance network --help`."),
        ("init server-1", "init --ssh HOST"),
        ("upgrade check v1.36.4+rke2r1", "See `rke2-acceptance upgrade check --help`."),
        ("health -ssh server-1", "Did you mean --ssh?"),
        ("explain H1 --inventroy=a", "Did you mean --inventory?"),
        ("--completion fish", "bash or zsh"),
        ("explain", "needs an id"),
        ("list everything", "`gates`, `checks`, `network` or a phase"),
    ],
)
def test_mistakes_are_refused_with_advice(command, line, expected):
    status, output, arguments = command(line)
    assert (status, arguments) == (4, None)
    assert expected in output


@pytest.mark.parametrize("line", ["health --ssh a --ssh=b", "upgrade before --to=1 --to=2"])
def test_both_values_of_an_option_reach_pytest_which_takes_the_last(command, line):
    _, output, arguments = command(line)
    assert output == ""
    assert arguments[-1].endswith(line[-2:])


@pytest.mark.parametrize(
    "line",
    [
        *(f"{name} --help" for name in ("", *SUBCOMMANDS, "upgrade before", "maintenance watch")),
        *("list", "examples", "explain H6.no-copy H7 C.5 c node.etcd network preflight"),
    ],
)
def test_text_fits_into_80_columns(command, monkeypatch, line):
    monkeypatch.setenv("COLUMNS", "80")
    status, output, _ = command(line)
    assert (status, [row for row in output.splitlines() if len(row) > 80]) == (0, [])


def test_a_mistyped_word_is_printed_safely(command):
    _, output, _ = command(shlex.quote("\x1b[2J" + "x" * 200))
    assert "\x1b" not in output
    assert len(output) < 400


@pytest.mark.thorough
def test_every_gate_and_check_is_listed_and_explained(command, monkeypatch):
    # Each of the hundreds of commands would parse the same files of `tests/` again.
    monkeypatch.setattr(source_file, "_parse_file", cache(source_file._parse_file))
    listing = command("list")[1]
    for item in (*GATES, *CHECKS):
        assert f"\n  {item.id} " in listing
        status, output, _ = command(f"explain {item.id}")
        assert status == 0
        assert output.startswith(f"{item.id}: ")
        assert "\n  verifies " in output
        advised = output.partition("\n  run ")[2].partition("\n  leave out")[0]
        for row in advised.split("\n  attest "):
            assert command(row.partition("rke2-acceptance")[2])[2], output


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("init --ssh a", ["--write-inventory=cluster.yaml", "--ssh", "a"]),
        ("init --lab mine.yaml --ssh=a", ["--write-inventory=mine.yaml", "--lab", "--ssh=a"]),
        ("init mine.yaml", None),
        ("init --ssh a one.yaml two.yaml", None),
    ],
)
def test_init_needs_a_server_and_at_most_one_file(command, line, expected):
    status, _, arguments = command(line)
    assert (status, arguments) == (0 if expected else 4, expected)


def test_init_prints_the_schema_of_inventories(command):
    status, output, _ = command("init --print-schema")
    assert (status, "nodes" in json.loads(output)["properties"]) == (0, True)
