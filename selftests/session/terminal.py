"""A helper that runs the suite on a pseudo-terminal, like an interactive operator."""

import os
import pty
import select
import sys
from dataclasses import dataclass, field

from selftests.project.tree import ROOT
from selftests.session.suite import Ended, environment

_TIMEOUT_SECONDS = 60.0


@dataclass
class TerminalRun:
    """A run of the suite on a pseudo-terminal.

    Attributes:
        output: Everything that the run has printed so far.
    """

    pid: int
    terminal: int
    output: str = field(default="")

    @classmethod
    def start(cls, *args):
        """Start pytest with stdin, stdout and stderr on a new terminal."""
        argv = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *args]
        pid, terminal = pty.fork()
        if pid == 0:
            os.chdir(ROOT)
            os.execve(sys.executable, argv, environment(COLUMNS="160"))
        return cls(pid, terminal)

    def wait_for(self, text):
        """Read the output until it contains the text.

        Raises:
            AssertionError: The run ended first, or printed nothing for too long.
        """
        while text not in self.output:
            assert self._read(), f"the run ended without printing: {text}\n{self.output}"

    def type(self, keys):
        """Send the keys to the run."""
        os.write(self.terminal, keys)

    def end(self):
        """Wait for the run to exit and return its result."""
        while self._read():
            pass
        _, status = os.waitpid(self.pid, 0)
        os.close(self.terminal)
        return Ended(os.waitstatus_to_exitcode(status), self.output)

    def _read(self):
        """Read more output, and return False when the terminal has been closed."""
        ready, _, _ = select.select([self.terminal], [], [], _TIMEOUT_SECONDS)
        assert ready, f"no output for {_TIMEOUT_SECONDS:.0f} s:\n{self.output}"
        try:
            data = os.read(self.terminal, 65536)
        except OSError:
            return False
        self.output += data.decode(errors="replace")
        return bool(data)
