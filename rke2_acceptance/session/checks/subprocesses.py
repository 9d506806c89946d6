"""Reduces the subprocesses of a user's test to their programs and exit statuses.

Their arguments and their output come from the workstation, and often contain a credential.
"""

import os
import re
import subprocess
import sys
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from types import FrameType
from typing import Any, Final

import pytest

from rke2_acceptance.records.applylog.redaction.redact import REDACTOR

type Process = (
    subprocess.CalledProcessError
    | subprocess.TimeoutExpired
    | subprocess.CompletedProcess[Any]
    | subprocess.Popen[Any]
)
_ERROR_TYPES: Final = (subprocess.CalledProcessError, subprocess.TimeoutExpired)
_PROCESS_TYPES: Final = (*_ERROR_TYPES, subprocess.CompletedProcess, subprocess.Popen)
_PROGRAM: Final = re.compile(r"[\w./+-]{1,200}")
_SHELL_FUNCTIONS: Final = frozenset({"system", "popen"})
_failed_processes: list[Process] = []
"""The subprocesses of the current test that have failed."""


@contextmanager
def remember_failed_processes() -> Iterator[None]:
    """Remember a test's failed subprocesses, because a helper may return only their output."""
    original = subprocess.Popen.communicate

    def communicate(process: subprocess.Popen[Any], *args: Any, **kwargs: Any) -> tuple[Any, Any]:
        stdout, stderr = original(process, *args, **kwargs)
        callers = (_get_package(frame) for frame, _ in traceback.walk_stack(sys._getframe(1)))
        caller = next((package for package in callers if package != "subprocess"), "")
        if process.returncode and caller != "rke2_acceptance":
            result = subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)
            _failed_processes.append(result)
        return stdout, stderr

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "communicate", communicate)
        try:
            yield
        finally:
            _failed_processes.clear()


def find_processes(error: BaseException) -> list[Process]:
    """Return the test's failed subprocesses, and those in the error, its causes or their frames."""
    candidates: list[object] = [*_failed_processes]
    pending: list[BaseException | None] = [error]
    while pending:
        if (cause := pending.pop()) is None or any(cause is other for other in candidates):
            continue
        candidates.append(cause)
        for frame, _ in traceback.walk_tb(cause.__traceback__):
            if _get_package(frame) not in {"subprocess", "rke2_acceptance"}:
                # pytest keeps the parts of a failed assertion in local variables too.
                candidates += (value for value in frame.f_locals.values() if value is not cause)
        pending.append(cause.__cause__ or cause.__context__)
        if isinstance(cause, BaseExceptionGroup):
            pending += cause.exceptions
    processes = {id(value): value for value in candidates if isinstance(value, _PROCESS_TYPES)}
    return list(processes.values())


def hide_in_message(message: str, error: BaseException) -> str:
    """Return the error's message without the arguments and the output of any subprocess."""
    cleaned = hide_processes(message, find_processes(error))
    frames = traceback.walk_tb(error.__traceback__)
    if isinstance(error, OSError) and any(
        _get_package(frame) == "subprocess" for frame, _ in frames
    ):
        # Without `shell=True`, Python takes a whole command line for the name of the program.
        arguments = _decode(error.filename).partition(" ")[2]
        cleaned = REDACTOR.hide_texts(cleaned, [arguments])
    # A message that is a finding keeps its code and its advice if nothing was removed.
    return message if cleaned == message else cleaned


def starts_subprocess(frame: FrameType) -> bool:
    """Return whether the function refers to `subprocess` or its functions, or to `os.system`."""
    names = frame.f_code.co_names
    if "subprocess" in names or ("os" in names and not _SHELL_FUNCTIONS.isdisjoint(names)):
        return True
    values = [frame.f_globals.get(name) for name in names]
    functions = (subprocess.run, subprocess.call, subprocess.check_call, subprocess.check_output)
    related = (subprocess, subprocess.Popen, subprocess.getoutput, subprocess.getstatusoutput)
    return any(value is other for value in values for other in (*functions, *related, os.system))


def has_failed(process: Process) -> bool:
    """Return whether the process has timed out, or has exited with another status than 0."""
    return isinstance(process, subprocess.TimeoutExpired) or bool(process.returncode)


def describe_process(process: Process) -> str:
    """Return a sentence such as "`vault` exited with status 2"."""
    argv = " ".join(_list_arguments(process)).split()
    # A shell's command line can start with the assignment of a variable.
    program = f"`{argv[0]}`" if argv and _PROGRAM.fullmatch(argv[0]) else "a command"
    if isinstance(process, subprocess.TimeoutExpired):
        return f"{program} timed out after {process.timeout:.3g} s"
    if process.returncode is None:
        return f"{program} is still running"
    if process.returncode < 0:
        return f"{program} was ended by signal {-process.returncode}"
    return f"{program} exited with status {process.returncode}"


def hide_processes(message: str, processes: Sequence[Process]) -> str:
    """Return the message without the processes' arguments, and without the output of a failure."""
    private: list[str] = []
    for process in processes:
        for text in (str(process), repr(process)):
            message = message.replace(text, describe_process(process))
        arguments = _list_arguments(process)
        private += arguments[1:] or [line.partition(" ")[2] for line in arguments]
        if has_failed(process):
            streams = (getattr(process, name, None) for name in ("stdout", "stderr"))
            private += (_decode(data) for data in streams if isinstance(data, str | bytes))
    return REDACTOR.hide_texts(message, private)


def _list_arguments(process: Process) -> list[str]:
    """Return the program and its arguments, or a shell's command line as the only item."""
    command = process.cmd if isinstance(process, _ERROR_TYPES) else process.args
    items = command if isinstance(command, list | tuple) else [command]
    return [_decode(item) for item in items]


def _decode(value: object) -> str:
    """Return an argument or a stream's content as text."""
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def _get_package(frame: FrameType) -> str:
    """Return the name of the top-level package whose code runs in the frame."""
    return str(frame.f_globals.get("__name__", "")).partition(".")[0]
