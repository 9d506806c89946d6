"""An option that a user defines is the user's, even if the suite has one of the same name."""

import sys
from types import SimpleNamespace

import pytest
from _pytest.config import _prepareconfig

from rke2_acceptance.cli import dispatch
from rke2_acceptance.session.arguments.options import (
    ALL_OPTIONS,
    KUBECONFIG_OPTIONS,
    OPTIONS,
    PREFIXED_OPTIONS,
)
from rke2_acceptance.session.arguments.user_options import find_user_options

COMMANDS = [
    "health H10",
    "run",
    "plan",
    "ping",
    "adopt b --by=Ana --record=wiki",
    "init --ssh=server.invalid",
    "network",
    "preflight",
    "backup verify",
    "restore before",
    "upgrade before",
    "maintenance next",
    "--lab",
    "pytest",
]
COMMANDS_WITH_PATHS = ["health H10", "run", "plan", "--lab", "pytest"]
SUITE_FLAGS = [name for name, settings in PREFIXED_OPTIONS.items() if "metavar" not in settings]
SUITE_VALUE_OPTIONS = [name for name in PREFIXED_OPTIONS if name not in SUITE_FLAGS]


@pytest.fixture
def parse(monkeypatch, tmp_path):
    """Return a function that lets pytest parse a command line, and returns its configuration."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    configs = []

    def parse_command(command, *arguments, plugin=None):
        def parse_only(pytest_arguments, plugins=()):
            options = ["--capture=no", "--assert=plain", "--import-mode=importlib"]
            # Without a session, this plugin would make every later property test warn.
            options += ["-p", "no:hypothesispytest"]
            all_plugins = [*plugins, plugin] if plugin else list(plugins)
            configs.append(_prepareconfig([*options, *pytest_arguments], all_plugins))
            return 0

        monkeypatch.setattr(pytest, "main", parse_only)
        if command == "pytest":
            pytest.main(list(arguments))
        else:
            dispatch._dispatch([*command.split(), *arguments])
        return configs[-1]

    yield parse_command
    for config in reversed(configs):
        config._ensure_unconfigure()
    for name, module in list(sys.modules.items()):
        if str(vars(module).get("__file__")).startswith(str(tmp_path)):
            del sys.modules[name]


def create_plugin(names):
    """Return a plugin that defines these options, each with a value."""

    def pytest_addoption(parser):
        for name in names:
            parser.addoption(name)

    return SimpleNamespace(pytest_addoption=pytest_addoption)


def write_conftest(directory, *, with_value=(), flags=()):
    """Write a conftest.py that defines these options, and return its directory as a string."""
    lines = ["def pytest_addoption(parser):"]
    lines += [f"    parser.addoption({name!r})" for name in with_value]
    lines += [f"    parser.addoption({name!r}, action='store_true')" for name in flags]
    directory.mkdir(exist_ok=True)
    (directory / "conftest.py").write_text("\n".join(lines))
    return str(directory)


def list_given_suite_options(config):
    """Return the short names of the suite's prefixed options that have received a value."""
    return [name for name in PREFIXED_OPTIONS if config.getoption(f"--rke2-{name[2:]}")]


def test_no_option_is_added_without_a_prefix():
    # pytest crashes if a user defines one of these, so new options belong in `PREFIXED_OPTIONS`.
    assert set(OPTIONS) == {
        *("--inventory", "--ssh", "--forget", "--write-inventory", "--reports", "--operator"),
        *("--ask-sudo-password", "--sudo-password-file", "--sudo-password-hosts"),
        *("--lab", "--scenario", "--lab-inventory", "--lab-rtt", "--lab-nodes"),
        *("--gate", "--authorize", "--scope", "--window", "--attest", "--with-prerequisites"),
        *("--adopt", "--adopt-details", "--plan", "--ping", "--clear-latch", "--release-lock"),
    }


def test_the_suite_registers_only_the_options_of_its_tables(parse):
    group = parse("run")._parser.getgroup("rke2")
    registered = {name for option in group.options for name in option.names()}
    assert registered == {*OPTIONS, *(f"--rke2-{name[2:]}" for name in PREFIXED_OPTIONS)}
    assert ALL_OPTIONS.keys() - OPTIONS.keys() - PREFIXED_OPTIONS.keys() == {"--ssh-config"}


@pytest.mark.parametrize("command", COMMANDS)
def test_a_plugin_gets_every_option_that_it_defines(parse, tmp_path, command):
    # Some commands require that the value of `--token-file` exists.
    (tmp_path / "mine").touch()
    arguments = [f"{name}=mine" for name in PREFIXED_OPTIONS]
    config = parse(command, "--lab", *arguments, plugin=create_plugin(PREFIXED_OPTIONS))
    assert {config.getoption(name) for name in PREFIXED_OPTIONS} == {"mine"}
    subcommand = dispatch.SUBCOMMANDS.get(command.split()[0])
    own_options = subcommand.get_help(command.split()).options if subcommand else {}
    assert set(list_given_suite_options(config)) <= own_options.keys() - KUBECONFIG_OPTIONS.keys()
    assert config.getoption("--rke2-check") == (["H10"] if "H10" in command else None)


@pytest.mark.parametrize("command", COMMANDS_WITH_PATHS)
def test_a_conftest_may_define_a_flag_as_an_option_with_a_value_and_vice_versa(
    parse, tmp_path, command
):
    path = write_conftest(tmp_path / "checks", with_value=SUITE_FLAGS, flags=SUITE_VALUE_OPTIONS)
    arguments = [word for name in SUITE_FLAGS for word in (name, "shop")]
    config = parse(command, *arguments, *SUITE_VALUE_OPTIONS, path)
    assert {config.getoption(name) for name in SUITE_FLAGS} == {"shop"}
    assert {config.getoption(name) for name in SUITE_VALUE_OPTIONS} == {True}
    assert config.args == [path]


@pytest.mark.parametrize(
    ("command", "name", "expected"),
    [
        ("health H10", "--check", ["H10"]),
        ("maintenance before reboot", "--kind", "reboot"),
        ("upgrade node rke-cp01", "--node", ["rke-cp01"]),
        ("restore before nightly", "--snapshot", "nightly"),
    ],
)
def test_the_words_of_a_subcommand_stay_with_the_suite(parse, command, name, expected):
    config = parse(command, plugin=create_plugin([name]))
    assert (config.getoption(f"--rke2-{name[2:]}"), config.getoption(name)) == (expected, None)


@pytest.mark.parametrize(
    ("line", "warns"),
    [
        ("health --wait=forever", True),
        ("pytest -m health --wait=5", True),
        ("restore status --server=shop", True),
        ("health --wait=5", False),
        ("restore before --server=shop", False),
        ("upgrade before --to=v1", False),
        ("health --wait=5 --rke2-wait=10m", False),
        ("health --server=shop", False),
        ("run --wait=5", False),
    ],
)
def test_losing_an_option_of_the_command_gives_a_warning(parse, capsys, line, warns):
    parse(*line.split(), plugin=create_plugin(["--wait", "--server", "--to"]))
    assert ("For the suite's option, use --rke2-" in capsys.readouterr().err) == warns


def test_a_conftest_near_the_value_of_an_option_takes_nothing(parse, tmp_path):
    write_conftest(tmp_path, with_value=["--server", "--snapshot"])
    (tmp_path / "nightly.db").touch()
    (tmp_path / "copies").mkdir()
    arguments = ["--snapshot", "nightly.db", "--save-to", "copies", "--server", "rke-cp01"]
    assert find_user_options(arguments) == set()
    config = parse("restore before", *arguments)
    assert list_given_suite_options(config) == ["--snapshot", "--server", "--save-to"]


@pytest.mark.parametrize(
    ("definition", "words", "for_user", "for_suite"),
    [
        ("'--format'", "--format=json", "json", "json"),
        ("'--format'", "--format json", "json", "json"),
        ("'--format'", "--format=table", "table", None),
        ("'--format'", "--format=json --rke2-format=text", "json", "text"),
        ("'--format', choices=['table']", "--format json", None, "json"),
        ("'--wait', type=int", "--wait=10m", None, "10m"),
        ("'--wait', action='store_true'", "--wait=10m", False, "10m"),
        ("'--fail-on'", "--fail-on=warning", "warning", "warning"),
        ("'--check'", "H7 --check=H8", "H8", ["H7", "H8"]),
        ("'--check'", "--check H8", "H8", ["H8"]),
        ("'--check'", "--check=shop", "shop", None),
        ("'--json', action='store_true'", "--json", True, True),
        ("'--json'", "--json", None, True),
        ("'--json'", "--json out.json", "out.json", None),
        ("'--allow-skips', action='store_true'", "--allow-skips", True, True),
        ("'--prometheus'", "--prometheus=https://example", "https://example", None),
        ("'--kubeconfig'", "--kubeconfig=mine", "mine", None),
    ],
)
def test_an_option_of_a_subcommand_goes_to_each_side_that_can_use_it(
    parse, tmp_path, definition, words, *, for_user, for_suite
):
    source = f"def pytest_addoption(parser):\n    parser.addoption({definition})\n"
    (tmp_path / "conftest.py").write_text(source)
    config = parse("health", str(tmp_path), *words.split())
    name = definition.split("'")[1]
    assert config.getoption(name) == for_user
    assert config.getoption(f"--rke2-{name[2:]}") == for_suite
