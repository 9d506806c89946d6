"""A process that has imported all that a run and its lab need, and forks one for each order.

Importing is most of what a short run costs. A forked run is a whole process all the same: its
signals, files and sockets are its own. It would hide a missing import, so tests of how the suite
starts use a fresh one (`suite(fresh=True)`).

Orders come on stdin, one JSON object a line; each is answered with exit status and output.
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
from contextlib import redirect_stdout
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages

import pytest


class Importing:
    """Imports what a run imports only when it asks, while pytest rewrites what it has to."""

    def pytest_collection_finish(self):
        package = import_module("rke2_acceptance")
        for found in walk_packages(package.__path__, "rke2_acceptance."):
            import_module(found.name)
        for library in ("aiohttp.web", "jinja2"):
            import_module(library)


def main():
    with Path(os.devnull).open("w") as nowhere, redirect_stdout(nowhere):
        pytest.main(["-p", "no:cacheprovider", "--collect-only", "tests"], plugins=[Importing()])
    import_module("rke2_acceptance.lab.child_process")._spawn = ForkedLab
    gc.freeze()
    for line in sys.stdin:
        print(json.dumps(_carried_out(**json.loads(line))), flush=True)


def _carried_out(arguments, environment, cwd, limit):
    def run():
        # Found anew, on the output of this run.
        import_module("rke2_acceptance.session.arguments.options").Terminal.stderr_fd = None
        tempfile.tempdir = None
        os.environ.clear()
        os.environ.update(environment)
        os.chdir(cwd)
        sys.path[:0] = filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))
        sys.argv = ["pytest", *arguments]
        return pytest.main(arguments)

    ours, theirs = os.pipe()
    pid = _fork(run, os.open(os.devnull, os.O_RDONLY), theirs, os.dup(theirs))
    output, end = b"", time.monotonic() + limit
    while select.select([ours], [], [], max(0, end - time.monotonic()))[0]:
        if not (more := os.read(ours, 1 << 20)):
            break
        output += more
    else:
        os.kill(pid, signal.SIGKILL)
    os.close(ours)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return {
        "status": status,
        "text": output.decode(errors="replace"),
        "late": time.monotonic() > end,
    }


def _fork(work, *streams):
    """The pid of a process that does the work with these as stdin, stdout and stderr."""
    if pid := os.fork():
        for each in streams:
            os.close(each)
        return pid
    status = 255
    try:
        for number, each in enumerate(streams):
            os.dup2(each, number)
        sys.stdin = os.fdopen(0, closefd=False)
        sys.stdout, sys.stderr = (os.fdopen(each, "w", 1, closefd=False) for each in (1, 2))
        status = int(work())
        sys.stdout.flush()
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(status)


class ForkedLab:
    """Stands for the `Popen` of a run's lab."""

    def __init__(self, arguments, complaints):
        def serve():
            os.setsid()
            # It ends with its stdin, of which it must not hold the other end.
            self.stdin.close()
            absolute = import_module("rke2_acceptance.lab.child_process")._absolute
            return import_module("rke2_acceptance.lab.__main__").main([*map(absolute, arguments)])

        (its_input, orders), (answers, its_output) = os.pipe(), os.pipe()
        self.stdin, self.stdout = os.fdopen(orders, "wb"), os.fdopen(answers, "rb")
        self.pid = _fork(serve, its_input, its_output, os.dup(complaints.fileno()))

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
