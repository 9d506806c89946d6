"""Finds the suite's own commands in what it prints, and works out what they would do."""

import argparse
import io
import re
import shlex
from contextlib import redirect_stdout
from dataclasses import dataclass
from functools import cache
from types import SimpleNamespace

from rke2_acceptance.procedures.gates import GATES, Phase
from rke2_acceptance.records.report.command import main as applylog
from rke2_acceptance.session.arguments import adoption, options
from rke2_acceptance.session.arguments.parsing import parse_gate_ids
from rke2_acceptance.session.order import attesting

# A command ends at a backtick or with its line. Prose after it would be a usage error.
_COMMAND = re.compile(r"(?<![\w/.-])pytest ((?:-|'-|\S+::)[^`\n]*)")
_PLACEHOLDERS = {
    "NAME": "Grace",
    "TEXT": "seen in the change record",
    "where it is written down": "the operations log",
    ", reason": ", the workers had joined",
}


@dataclass(frozen=True)
class Command:
    """An advised command, with its placeholders filled in."""

    arguments: tuple[str, ...]

    @classmethod
    def parse(cls, text):
        """Return the command whose arguments a shell would read from the text."""
        for placeholder, value in _PLACEHOLDERS.items():
            text = text.replace(placeholder, value)
        return cls(tuple(shlex.split(text)))

    @property
    def options(self):
        """Return the arguments as the suite's parser reads them."""
        return _parser().parse_args(options.add_prefixes(self.arguments))

    @property
    def attested(self):
        """Return the IDs of the gates that the command attests."""
        return set(attesting.parse_attest_options(self.options.attest))

    @property
    def gates(self):
        """Return the gates that the command selects."""
        parsed = self.options
        if parsed.adopt:
            phases, _ = adoption.parse_adopt_options(parsed.adopt, None)
            return [gate for gate in GATES if gate.phase in phases]
        if parsed.marker == "destructive":
            return [gate for gate in GATES if gate.phase is Phase.F6]
        marker, no_drills, _ = parsed.marker.partition(" and not drill")
        ids = parse_gate_ids(parsed.gate, "--gate")
        return [
            gate
            for gate in GATES
            if gate.id in ids or (gate.phase.marker == marker and not (no_drills and gate.drill))
        ]


@cache
def _parser():
    """Return a parser for the suite's options that raises AssertionError on a usage error."""

    class Parser(argparse.ArgumentParser):
        def error(self, message):
            raise AssertionError(f"the advised command is not accepted: {message}")

    parser = Parser(allow_abbrev=False)
    parser.add_argument("-m", dest="marker", default="")
    parser.add_argument("node_ids", nargs="*")
    options.register_options(
        SimpleNamespace(getgroup=lambda *_: SimpleNamespace(addoption=parser.add_argument))
    )
    return parser


def commands_in(screen):
    """Return the commands on a screen, each as far as it can be copied from one line."""
    return [Command.parse(text) for text in _COMMAND.findall(screen)]


def status(reports):
    """Return what `status` prints for these reports."""
    with redirect_stdout(io.StringIO()) as output:
        assert applylog(["status", f"--reports={reports}", "--cluster=lab"]) == 0
    return output.getvalue()


@dataclass(frozen=True)
class NextStep:
    """The end of `status`: its command, if any, and what it says a person must do first."""

    command: Command | None
    first: str

    @classmethod
    def of(cls, reports):
        """Return the step that `status` advises for these reports."""
        text = status(reports)
        first = re.search(r"(?ms)^first: (.*)^next: ", text)
        first = first or re.search(r"(?m)^next: .*(call the lead), who decides", text)
        commands = commands_in(text.splitlines()[-1])
        return cls(commands[0] if commands else None, first[1] if first else "")
