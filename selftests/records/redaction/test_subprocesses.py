"""Of a user's failed subprocess, only the program and its status are kept."""

import subprocess
from subprocess import call

import pytest

from rke2_acceptance.api import InconclusiveError
from rke2_acceptance.session.checks.error_messages import format_custom_check_error
from rke2_acceptance.session.checks.subprocesses import remember_failed_processes
from rke2_acceptance.session.outcomes import format_error


def raise_error():
    subprocess.run(["false", "--pin", "Vb6nWq38zxCvk"], check=True)


def time_out():
    raise subprocess.TimeoutExpired("PW=Vb6nWq38zxCvk login", 5, b"Vb6nWq38zxCvk")


def assert_status():
    assert subprocess.run(["false", "Vb6nWq38zxCvk"], check=False).returncode == 0


def assert_result():
    assert not subprocess.CompletedProcess("login Vb6nWq", 2)


def quote_output():
    result = subprocess.CompletedProcess(["login"], 2, stderr="+ send Vb6nWq38zxCvk\n")
    assert result.returncode == 0, result.stderr


def wrap_error():
    try:
        raise_error()
    except subprocess.CalledProcessError as error:
        pytest.fail(f"{error} {error.cmd}")


def assert_call():
    assert call(["false", "Vb6nWq38zxCvk"]) == 0


def start_missing_program():
    subprocess.run(["/missing/login", "Vb6nWq38zxCvk"], check=True)


def forget_shell():
    subprocess.run("/missing/login --pin Vb6nWq38zxCvk", check=True)


@pytest.mark.parametrize(
    ("test", "expected"),
    [
        (raise_error, "`false` exited with status 1"),
        (time_out, "a command timed out after 5 s"),
        (assert_status, "`false` exited with status 1"),
        (assert_result, "`login` exited with status 2"),
        (quote_output, "`login` exited with status 2"),
        (wrap_error, "`false` exited with status 1"),
        (assert_call, "assert 1 == 0"),
        (start_missing_program, "No such file or directory: '/missing/login'"),
        (forget_shell, "No such file or directory: '/missing/login "),
    ],
)
def test_the_message_has_no_argument_and_no_output(test, expected):
    with pytest.raises((Exception, pytest.fail.Exception)) as error:
        test()
    message = format_custom_check_error(error.value)
    assert expected in message
    assert "test_subprocesses.py:" in message
    assert "Vb6nWq" not in message


@pytest.mark.parametrize("error_type", [AssertionError, InconclusiveError, pytest.skip.Exception])
@pytest.mark.parametrize(("status", "is_shown"), [(0, True), (1, False)])
def test_the_output_of_a_failure_is_hidden_if_a_helper_returned_only_that(
    error_type, status, is_shown
):
    with remember_failed_processes():
        output = subprocess.getoutput(f"printf %s%s marmalade orchid; exit {status}")
        message = format_error(error_type(f"no access: {output}"), is_custom=True)
    assert "no access:" in message
    assert (output in message) is is_shown
    assert output in format_error(error_type(output), is_custom=True)
