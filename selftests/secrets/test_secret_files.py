"""A secret that is typed in place of the path of its file is refused, and is repeated nowhere."""

import json
import re
import shlex

import pytest

from rke2_acceptance.cli.usage import SUBCOMMANDS
from rke2_acceptance.cluster.inventory.loader import InventoryError, parse_inventory
from rke2_acceptance.common.workstation.secret_files import (
    SECRET_FILE_OPTIONS,
    check_secret_file_option,
)
from rke2_acceptance.session.arguments.options import ALL_OPTIONS
from selftests.cluster.inventory.conftest import MINIMAL
from selftests.session.suite import begin

PIECE = "Hn4tRb82"
PASSWORD = f"{PIECE} it's #1/é"
URL = f"http://127.0.0.1:1/hooks/{PIECE}"
RECOGNIZABLE_SECRETS = {
    "a short token": f"{PIECE}cLp5Zq7vKd93mXw2",
    "a full token": f"K10{'0f' * 32}::server:{PIECE}",
    "base64": f"/{PIECE}/cLp5+Zq7v/Kd93mXw2=",
    "a private key": f"-----BEGIN OPENSSH PRIVATE KEY-----\n{PIECE}\n",
    "a URL": URL,
}
OPTIONS_FOR_OTHER_FILES = {
    *("--inventory", "--write-inventory", "--lab-inventory", "--scenario", "--ssh-config"),
    *("--artifacts", "--node-config"),
    *("--adopt-details", "--checks", "--installer", "--prometheus", "--reports", "--save-to"),
    *("--backup-file", "--snapshot", "--snapshot-copy", "--anchors"),
}
"""Options whose file is not a token, a password or a key that somebody could type instead."""


def list_all_options():
    """Return the settings of every option of the pytest plugin and of the subcommands."""
    options = dict(ALL_OPTIONS)
    for subcommand in SUBCOMMANDS.values():
        for step in ("", *subcommand.get_help().step_names):
            options = subcommand.get_help([step]).options | options
    return options


def test_every_option_that_names_a_file_is_classified():
    """Add a new option to `SECRET_FILE_OPTIONS` if its file holds a secret."""
    file_options = {
        name
        for name, settings in list_all_options().items()
        if re.search("FILE|PATH|DIR", settings.get("metavar") or "") or name.endswith("-file")
    }
    assert file_options - OPTIONS_FOR_OTHER_FILES == SECRET_FILE_OPTIONS.keys()


@pytest.mark.parametrize("name", SECRET_FILE_OPTIONS)
@pytest.mark.parametrize("secret", RECOGNIZABLE_SECRETS.values(), ids=RECOGNIZABLE_SECRETS)
def test_a_secret_is_refused_however_the_option_is_written(name, secret):
    for arguments in (
        [f"{name}={secret}"],
        [name, secret],
        [f"--rke2-{name[2:]}={secret}"],
        [f"{name}={secret}", f"{name}={__file__}"],
    ):
        for is_read in (True, False):
            (message,) = check_secret_file_option(name, arguments, is_read=is_read)
            assert message.startswith(f"{name} names no file. It takes a path")
            assert message.endswith("check that the file exists.")
            assert PIECE not in message


@pytest.mark.parametrize("name", SECRET_FILE_OPTIONS)
def test_an_existing_file_is_accepted_whatever_its_name_is(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    file = RECOGNIZABLE_SECRETS["a short token"]
    (tmp_path / file).touch()
    assert list(check_secret_file_option(name, [name, file, f"{name}=~/{file}"])) == []


def test_only_a_plan_and_the_webhook_tolerate_a_missing_file():
    def list_refusing_options(is_read):
        return [
            name
            for name in SECRET_FILE_OPTIONS
            if list(check_secret_file_option(name, [name, "private/missing"], is_read=is_read))
        ]

    assert list_refusing_options(is_read=True) == ["--token-file", "--sudo-password-file"]
    assert list_refusing_options(is_read=False) == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("command", "option", "secret"),
    [
        ("restore before --snapshot=rehearsal --server=rke-cp01", "--token-file", PASSWORD),
        ("upgrade before --to=v1.36.4+rke2r1", "--token-file", PASSWORD),
        ("maintenance before restart", "--token-file", PASSWORD),
        ("backup verify", "--token-file", PASSWORD),
        ("-m backup_verify", "--token-file", PASSWORD),
        ("health --json --prometheus=health.prom", "--sudo-password-file", PASSWORD),
        ("ping", "--sudo-password-file", PASSWORD),
        ("health --json --prometheus=health.prom", "--webhook-file", URL),
    ],
)
def test_a_refused_run_neither_prints_nor_stores_the_secret(tmp_path, command, option, secret):
    arguments = [*shlex.split(command), option, secret, "--lab", "--reports=reports"]
    result = begin(*arguments, cwd=tmp_path, is_command=True)()
    assert result.status == 4, result.text
    assert f"{option} names no file" in result.text
    assert PIECE not in result.text
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert [path for path in files if PIECE.encode() in path.read_bytes()] == []


@pytest.mark.parametrize(
    "key", ["controller.node_token", "controller.my_own", "ssh.key", "operations.kubeconfig"]
)
@pytest.mark.parametrize("secret", RECOGNIZABLE_SECRETS.values(), ids=RECOGNIZABLE_SECRETS)
def test_an_inventory_with_a_secret_in_place_of_a_path_is_refused(key, secret, tmp_path):
    table, name = key.split(".")
    text = f"{MINIMAL}{table}: {json.dumps({name: secret})}\n"
    with pytest.raises(InventoryError, match=f"{key}: found what looks like a secret") as error:
        parse_inventory(text, tmp_path / "inventory.yaml")
    assert PIECE not in str(error.value)


@pytest.mark.parametrize(
    "path",
    [
        "token",
        "infrastructurefiles/rke2/node-token-20260101",
        "/nix/store/0c5d7f5e11114222b8333a07c4b5c9d2-secrets/token",
        "./0c5d7f5e11114222b8333a07c4b5c9d2",
    ],
)
def test_an_inventory_may_name_a_token_file_that_is_missing(path, tmp_path):
    text = f"{MINIMAL}controller: {{node_token: {path}}}\n"
    cluster = parse_inventory(text, tmp_path / "inventory.yaml")
    assert cluster.controller["node_token"] == tmp_path / path
