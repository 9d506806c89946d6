"""A warm process that imports the suite and the lab once, then forks for each run.

Imports take most of the time of a short run. A forked run is still a full process, with its own
signals, files and sockets. Forking would hide a missing import, so tests of the suite's startup use
a fresh interpreter (`suite(fresh=True)`).

Requests arrive on stdin, one JSON object per line. Each response has the exit status and the
output.
"""

import gc
import json
import os
import select
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import warnings
from contextlib import redirect_stdout
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages

import pytest

from selftests import preloading

PATTERNS = preloading.CompiledPatterns()


class PreloadPlugin:
    """A plugin that imports the lazily imported modules while assertion rewriting is on."""

    def pytest_collection_finish(self):
        package = import_module("rke2_acceptance")
        for module in walk_packages(package.__path__, "rke2_acceptance."):
            import_module(module.name)
        for library in ("aiohttp.web", "jinja2", "kubernetes.client.api.core_v1_api"):
            import_module(library)


def main():
    """Import everything, then serve the requests on stdin until it closes."""
    with Path(os.devnull).open("w") as devnull, redirect_stdout(devnull):
        pytest.main(
            ["-p", "no:cacheprovider", "--collect-only", "tests"], plugins=[PreloadPlugin()]
        )
    import_module("rke2_acceptance.lab.child_process")._spawn_lab = ForkedLab
    preloading.preload()
    gc.freeze()
    gc.set_threshold(20_000)
    for line in sys.stdin:
        print(json.dumps(_run_pytest(**json.loads(line))), flush=True)
        PATTERNS.load()


def _run_pytest(arguments, environment, cwd, limit, *, writes_log_page, is_command=False):
    """Run pytest in a forked process and return its exit status and output.

    The process is killed after `limit` seconds. With `is_command`, the arguments are those of
    `rke2-acceptance`.
    """

    def run():
        # Make the run look up its own terminal instead of the one of the warm process.
        import_module("rke2_acceptance.session.arguments.options").Terminal.stderr_fd = None
        tempfile.tempdir = None
        os.environ.clear()
        os.environ.update(environment)
        os.chdir(cwd)
        sys.path[:0] = filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))
        if not writes_log_page:
            render = import_module("rke2_acceptance.records.report.pages.render")
            render.render_log_page = lambda *_arguments, **_options: ""
        sys.argv = ["rke2-acceptance" if is_command else "pytest", *arguments]
        if is_command:
            status = import_module("rke2_acceptance.cli").main()
        else:
            status = pytest.main(arguments)
        PATTERNS.save()
        return status

    read_fd, write_fd = os.pipe()
    pid = _fork(run, os.open(os.devnull, os.O_RDONLY), write_fd, os.dup(write_fd))
    output, deadline = b"", time.monotonic() + limit
    while select.select([read_fd], [], [], max(0, deadline - time.monotonic()))[0]:
        if not (chunk := os.read(read_fd, 1 << 20)):
            break
        output += chunk
    else:
        os.kill(pid, signal.SIGKILL)
    os.close(read_fd)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return {
        "status": status,
        "text": output.decode(errors="replace"),
        "timed_out": time.monotonic() > deadline,
    }


def _fork(work, *streams):
    """Fork a process that calls `work`, and return its pid.

    The streams become its stdin, stdout and stderr.
    """
    # A run's other threads only wait, and the warning would be mistaken for the run's output.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        pid = os.fork()
    if pid:
        for fd in streams:
            os.close(fd)
        return pid
    status = 255
    try:
        for number, fd in enumerate(streams):
            os.dup2(fd, number)
        sys.stdin = os.fdopen(0, closefd=False)
        sys.stdout, sys.stderr = (os.fdopen(fd, "w", 1, closefd=False) for fd in (1, 2))
        status = int(work())
        sys.stdout.flush()
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(status)


class ForkedLab:
    """A replacement for the lab's `Popen` object that forks instead of starting Python."""

    def __init__(self, arguments, stderr_file):
        def serve():
            os.setsid()
            # The lab exits when its stdin closes, so it must not hold the write end open.
            self.stdin.close()
            absolute = import_module("rke2_acceptance.lab.child_process")._make_path_option_absolute
            return import_module("rke2_acceptance.lab.__main__").main([*map(absolute, arguments)])

        (child_stdin, stdin_fd), (stdout_fd, child_stdout) = os.pipe(), os.pipe()
        self.stdin, self.stdout = os.fdopen(stdin_fd, "wb"), os.fdopen(stdout_fd, "rb")
        self.pid = _fork(serve, child_stdin, child_stdout, os.dup(stderr_file.fileno()))

    def communicate(self):
        output = self.stdout.read()
        self.wait()
        return output, None

    def wait(self, timeout=None):
        if not select.select([self.stdout], [], [], timeout)[0]:
            raise subprocess.TimeoutExpired("lab", timeout)
        self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)


if __name__ == "__main__":
    main()
