"""Rewrites the manual's transcripts from runs on the embedded lab; run it with `make docs`.

`python -m docs.scripts.transcripts PAGE...` rewrites only those pages.

A transcript is a `console` block that follows a comment such as `<!-- transcript omit='PASS' -->`.
Its lines that start with `$ ` are the commands, and everything else in it is generated. The
commands of a page run in order, and share one new directory for their files and reports. Each must
exit 0, unless it ends with a remark such as `# exits 1`. The fields of `Settings` are the keys that
the comment can have. `<SHA-256>` stands for the digest that the previous command has printed.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_ROOT: Final = Path(__file__).parents[2]
_TRANSCRIPT: Final = re.compile(
    r"^(?P<start><!-- transcript\b(?P<settings>.*?)-->\n+```console\n)(?P<body>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
_COMMAND: Final = re.compile(r"^\$ ((?:.*\\\n)*.*)", re.MULTILINE)
_ENTRY: Final = re.compile(r"^.*\n(?: {10,}.*\n)*", re.MULTILINE)
"""One line of output, with the lines that continue it."""
_CUT: Final = "  …\n"
_MAX_REPEATS: Final = 20
_TIMEOUT_SECONDS: Final = 900
_VARYING_TEXT: Final = (
    (r"(?<=operator )\S+@\S+", "ada@workstation"),
    (r"\d{8}T\d{6}Z(-[0-9a-z]{4}\b)?", "…"),
    (r"\d{4}-\d\d-\d\d([T\s]+\d\d:\d\d(:\d\d)?Z?)?", "…"),
    (r"\b\d\d:\d\d(:\d\d)?Z", "…"),
    (r"\b(\d{8}-\d{4}-[0-9a-f]{6}|\d{6}-[0-9a-f]{4})\b", "…"),
    (r"\b[0-9a-f]{8,}\b|(?<=-)[0-9a-f]{6}\b", "…"),
    (r"(?<= in )[\d.]+ (s|min( \d+ s)?)\b", "… s"),
    (r"[\d.]+ s, \d+ attempts?", "… s, … attempts"),
    (r"(?<=VIP failover: ).*(?=, allowed)", "…"),
    (r"\b\d+ (second|minute)s? ago", "… ago"),
)
"""Patterns of the names, times, ids and durations that differ between two runs."""


class TranscriptError(Exception):
    """A command of the manual did not do what its page says."""


@dataclass(frozen=True)
class Settings:
    """How one transcript is taken and shortened.

    Attributes:
        directory: With `checkout`, the commands run in the checkout, where pytest finds the gates.
        setup: A command that runs first and is not shown.
        options: Options that each command gets and that are not shown.
        scenario: Each run uses the lab with this scenario, whose options are shown nowhere.
        until: Each command is repeated until its output matches this pattern.
        keep: Only the lines that match this pattern are shown.
        omit: The lines that match this pattern are not shown.
    """

    directory: str = ""
    setup: str = ""
    options: str = ""
    scenario: str = ""
    until: str = ""
    keep: str = ""
    omit: str = ""

    @classmethod
    def parse(cls, text: str) -> Settings:
        """Return the settings in a comment, which has shell words of the form `key=value`."""
        return cls(**dict(word.split("=", 1) for word in shlex.split(text)))


def list_pages() -> list[Path]:
    """Return the pages that have a transcript."""
    pages = [_ROOT / "README.md", *sorted((_ROOT / "docs").rglob("*.md"))]
    return [page for page in pages if _TRANSCRIPT.search(page.read_text("utf-8"))]


def render(text: str) -> str:
    """Run the commands of a page's transcripts, and return the page with their output."""
    with tempfile.TemporaryDirectory(prefix="rke2-transcripts-") as name:
        directory = Path(name).resolve()
        return _TRANSCRIPT.sub(lambda match: _render_transcript(match, directory), text)


def normalize(output: str, directory: Path) -> str:
    """Return the output without this machine's paths, and with `…` for whatever varies."""
    output = output.replace(f" --reports={directory}/reports", "")
    for path in (directory, _ROOT):
        output = output.replace(f"{path}/", "")
    for pattern, replacement in _VARYING_TEXT:
        output = re.sub(pattern, replacement, output)
    return output


def shorten(output: str, settings: Settings) -> str:
    """Return the output with one line of `…` in place of each passage that is left out."""
    for pattern in (settings.keep, settings.omit):
        if output and not re.search(pattern, output, re.MULTILINE):
            raise TranscriptError(f"no line matches {pattern!r} in:\n{output}")
    shown: list[str] = []
    for entry in _ENTRY.findall(output):
        is_omitted = settings.omit and re.search(settings.omit, entry)
        if not entry.strip():
            if shown[-1:] not in ([], [_CUT], ["\n"]):
                shown.append("\n")
        elif re.search(settings.keep, entry) and not is_omitted:
            shown.append(entry)
        else:
            # The blank lines and cuts before this line become part of one cut.
            while shown[-1:] in ([_CUT], ["\n"]):
                shown.pop()
            shown.append(_CUT)
    return re.sub(r"\n+\Z", "\n", "".join(shown))


def _render_transcript(match: re.Match[str], directory: Path) -> str:
    settings = Settings.parse(match["settings"])
    if settings.setup:
        _run(settings.setup, settings, directory)
    parts = [match["start"]]
    output = ""
    for command in _COMMAND.findall(match["body"]):
        digest = re.search(r"\b[0-9a-f]{64}\b", output)
        filled = command.replace("<SHA-256>", digest[0]) if digest else command
        output = _run_until_done(filled, settings, directory)
        parts.append(f"$ {command}\n{shorten(normalize(output, directory), settings)}")
    return "".join(parts) + "```"


def _run_until_done(command: str, settings: Settings, directory: Path) -> str:
    """Run a command as often as the setting `until` requires, and return all of its output."""
    output = ""
    for _ in range(_MAX_REPEATS):
        output += _run(command, settings, directory)
        if re.search(settings.until, output):
            return output
    raise TranscriptError(f"`{command}` never printed {settings.until!r}")


def _run(command: str, settings: Settings, directory: Path) -> str:
    """Run a command in a shell, require the exit status that it states, and return its output."""
    is_in_checkout = settings.directory == "checkout"
    options = settings.options
    if is_in_checkout:
        options += f" -p no:cacheprovider --reports={shlex.quote(str(directory))}/reports"
    program, _, arguments = command.partition(" ")
    lab_options = f" --lab --scenario={settings.scenario}" if settings.scenario else ""
    if lab_options and not arguments.startswith(("status", "log ")):
        arguments = arguments.partition(" # ")[0] + lab_options
    # The caller's inventory and pytest options must not reach the commands.
    variables = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("RKE2_", "PYTEST_", "KUBECONFIG"))
    }
    variables["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    process = subprocess.run(
        ["/bin/sh", "-c", f"{program} {options} {arguments}"],
        cwd=_ROOT if is_in_checkout else directory,
        env=variables | {"TERM": "dumb", "COLUMNS": "100"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=_TIMEOUT_SECONDS,
        check=False,
    )
    stated = re.search(r"# exits (\d+)", command)
    expected = int(stated[1]) if stated else 0
    if process.returncode != expected:
        raise TranscriptError(
            f"`{command}` exited {process.returncode}, expected {expected}:\n{process.stdout}"
        )
    return process.stdout.replace(lab_options, "")


def _rewrite(page: Path) -> None:
    page.write_text(render(page.read_text("utf-8")), encoding="utf-8")


def main() -> None:
    """Rewrite the pages on the command line, or else all that have a transcript."""
    parser = argparse.ArgumentParser(description="Rewrite the manual's transcripts.")
    parser.add_argument("pages", nargs="*", type=Path)
    pages = parser.parse_args().pages or list_pages()
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        try:
            list(pool.map(_rewrite, pages))
        except TranscriptError as error:
            raise SystemExit(str(error)) from None


if __name__ == "__main__":
    main()
