"""The expected verdicts, exit status and output of one pytest run."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

PASS: Final = frozenset({"PASS"})
ATTESTED: Final = frozenset({"ATTESTED"})
BLOCKED: Final = frozenset({"BLOCKED"})
FAIL: Final = frozenset({"FAIL"})
UNKNOWN: Final = frozenset({"UNKNOWN"})
FAIL_OR_UNKNOWN: Final = frozenset({"FAIL", "UNKNOWN"})
UNKNOWN_OR_BLOCKED: Final = frozenset({"UNKNOWN", "BLOCKED"})
ALL_GATES: Final = "*"


@dataclass(frozen=True, slots=True)
class Expectation:
    """The expected result of one pytest run.

    Attributes:
        name: A short name for file names and progress lines.
        selection: The arguments for pytest.
        gates: The allowed verdicts for a gate, a `gate[node]`, a phase or `ALL_GATES`.
        exit_codes: The allowed exit statuses.
        expected_texts: Texts that the run must print.
        expects_healthy_lab: Whether the lab must be healthy immediately after the run.
    """

    name: str
    selection: tuple[str, ...]
    gates: Mapping[str, frozenset[str]] = field(default_factory=dict)
    exit_codes: frozenset[int] = frozenset({1})
    expected_texts: tuple[str, ...] = ()
    expects_healthy_lab: bool = False

    def __str__(self) -> str:
        """Return the expected verdicts and exit statuses on one line."""
        gates = ", ".join(f"{gate} {'/'.join(sorted(self.gates[gate]))}" for gate in self.gates)
        return f"{gates or self.name}, exit {'/'.join(map(str, sorted(self.exit_codes)))}"

    def check_run_matches(
        self, exit_code: int, verdicts: Mapping[str, str], output: str
    ) -> list[str]:
        """Return a message for each way in which the run differs from this expectation."""
        problems = []
        if exit_code not in self.exit_codes:
            problems.append(f"exit {exit_code}, expected {sorted(self.exit_codes)}")
        for gate, allowed in self.gates.items():
            matching = {
                name: verdict for name, verdict in verdicts.items() if _matches_gate(gate, name)
            }
            if not matching:
                problems.append(f"{gate} has no verdict")
            problems += [
                f"{name} is {verdict}, expected {' or '.join(sorted(allowed))}"
                for name, verdict in matching.items()
                if verdict not in allowed
            ]
        problems += [
            f"the output lacks {text!r}" for text in self.expected_texts if text not in output
        ]
        if "Traceback (most recent call last)" in output:
            problems.append("a traceback was shown")
        return problems


def _matches_gate(pattern: str, gate: str) -> bool:
    """Return whether the pattern is the wildcard, or names the gate or its ID's prefix."""
    return pattern in {ALL_GATES, gate, gate.partition("[")[0], gate.partition(".")[0]}


def select_gates(*gates: str) -> tuple[str, ...]:
    """Return the pytest arguments that select these gates."""
    return (f"--gate={','.join(gates)}",)
