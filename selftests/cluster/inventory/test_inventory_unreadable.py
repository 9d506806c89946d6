"""Tests that a file that cannot be an inventory is reported in one sentence."""

import os
from pathlib import Path

import pytest

from selftests.cluster.inventory.conftest import get_load_error

NOT_TEXT = "found a control character or another encoding, expected text saved as UTF-8"
CONTENTS = {
    b"": " is empty, expected an inventory",
    b" \n\n": " is empty, expected an inventory",
    b"# one\n": "1: contains only comments, expected an inventory",
    b"null\n": "1: found nothing, expected a table (`key: value` lines)",
    b"- a\n": "1: found a list, expected a table (`key: value` lines)",
    b"hello\n": "1: found 'hello', expected a table (`key: value` lines)",
    b"name: a\nx: gr\xfc\n": f"2: {NOT_TEXT}",
    b"name: a\n\xe2\x82": f"2: {NOT_TEXT}",
    "name: a\n".encode("utf-16-le"): f"1: {NOT_TEXT}",
    "name: a\n".encode("utf-32"): f"1: {NOT_TEXT}",
    "name: \u010a\n# \x1b\n".encode("utf-16"): f"2: {NOT_TEXT}",
    b"name: a\n# \x1b[31m\n": f"2: {NOT_TEXT}",
    b"bastion:\n\tname: a\n": (
        "2: is not valid YAML: while scanning for the next token: "
        "found character that cannot start any token, such as a tab or a backtick"
    ),
    b"name: a\n---\nname: b\n": (
        "2: is not valid YAML: expected a single document in the stream: but found another document"
    ),
    b"#" * (1024 * 1024 + 1): " is larger than 1 MiB, expected a YAML file of a few pages",
    b"a: &a [x, x]\nb: &b [*a, *a]\nc: [*b, *b]\n": (
        "1: found an anchor or alias (`&` or `*`), expected the value written out; "
        "put a pattern that starts with `*` in quotes"
    ),
    b"- " * 100_000: "1: found more than 16 levels of nesting",
    b"%YAML " + b"9" * 5000 + b".1\n--- {}\n": (
        "1: is not valid YAML: while scanning a %YAML directive: "
        "found extremely long version number"
    ),
}


@pytest.mark.parametrize("content", CONTENTS, ids=lambda content: repr(content[:20]))
def test_invalid_content_is_rejected(content, write):
    assert str(get_load_error(path := write(content))) == f"{path}:{CONTENTS[content]}"


def test_a_path_that_is_not_a_regular_file_is_rejected(tmp_path, good, write):
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "loop").symlink_to("loop")
    for path, expected in {
        tmp_path / "none.yaml": "cannot be read: No such file or directory",
        tmp_path: "is a directory, expected a YAML file of a few pages",
        tmp_path / "pipe": "is not a regular file, expected a YAML file of a few pages",
        write(good) / "inventory.yaml": "cannot be read: Not a directory",
        tmp_path / "loop": "cannot be read: Too many levels of symbolic links",
        Path("~nosuchuser/inventory.yaml"): "this user has no home directory here",
    }.items():
        assert str(get_load_error(path)) == f"{path}: {expected}"


def test_a_file_without_permission(good, write):
    path, original_uid, unprivileged_uid = write(good), os.geteuid(), 65534
    path.chmod(0)
    os.seteuid(original_uid or unprivileged_uid)
    try:
        assert "cannot be read: Permission denied" in str(get_load_error(path))
    finally:
        os.seteuid(original_uid)


def test_control_characters_in_the_file_name_are_escaped():
    assert "cannot be read" in (message := str(get_load_error(Path("a\0b\x1b[31m.yaml"))))
    assert message.isprintable()
