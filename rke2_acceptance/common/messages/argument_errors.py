"""Turns argparse's complaints into one line that says what was probably meant."""

import argparse
import re
from collections.abc import Collection
from typing import Final, NoReturn

from rke2_acceptance.common.messages.plain_values import is_plain_value
from rke2_acceptance.common.messages.text import MAX_ARGUMENT_LENGTH, find_similar, sanitize

_INVALID_VALUE: Final = re.compile(
    r"(?P<problem>argument \S+: invalid [\w ]+): ['\"](?P<value>.*)['\"](?P<choices> \(choose .*|)"
)
_MIN_SIMILARITY: Final = 0.75
_MAX_MESSAGE_LENGTH: Final = 200


class RejectedArgumentsError(Exception):
    """argparse has rejected the command line with this message."""


class ConciseParser(argparse.ArgumentParser):
    """A parser that reports an error in one line, for the commands that do not start pytest."""

    error_prefix = "ERROR"
    error_status = 2

    def error(self, message: str) -> NoReturn:
        """Print what is wrong and what was probably meant, and exit."""
        line = explain_argparse_error(message, _list_options(self), self.prog)
        self.exit(self.error_status, f"{self.error_prefix}: {line}\n")


def _list_options(parser: argparse.ArgumentParser) -> list[str]:
    """Return the options of a parser and of its subparsers."""
    options: list[str] = []
    for action in parser._actions:
        options += action.option_strings
        if isinstance(action.choices, dict):
            options += (name for child in action.choices.values() for name in _list_options(child))
    return options


def _find_similar_option(argument: str, options: Collection[str]) -> str | None:
    """Return the option that a mistyped or abbreviated argument probably stands for."""
    typed = argument.partition("=")[0].lstrip("-")
    names = {option.lstrip("-"): option for option in options}
    completions = [option for name, option in names.items() if typed and name.startswith(typed)]
    # In a short name, one slip such as `shh` is already too much for the measure of similarity.
    with_same_letters = [option for name, option in names.items() if set(name) == set(typed)]
    similar = find_similar(typed, names, _MIN_SIMILARITY)
    return min(completions or with_same_letters, key=len, default=names.get(similar or ""))


def explain_unknown_arguments(arguments: list[str], options: Collection[str], command: str) -> str:
    """Return the error for the first unknown option, without its value, which may be secret."""
    argument = next((word for word in arguments if word.startswith("-")), arguments[0])
    name = sanitize(argument.partition("=")[0], MAX_ARGUMENT_LENGTH)
    if not is_plain_value(argument.partition("=")[0]):
        return f"unexpected argument, which may be a secret. See `{command} --help`."
    if not name.startswith("-"):
        return f"unexpected argument `{name}`. See `{command} --help`."
    if name in options:
        return f"{name} cannot be combined with these arguments. See `{command} --help`."
    similar = _find_similar_option(name, options)
    advice = f"Did you mean {similar}?" if similar else f"See `{command} --help`."
    return f"unknown option {name}. {advice}"


def explain_argparse_error(message: str, options: Collection[str], command: str) -> str:
    """Return one line for a message of argparse, given the command and the options in its help."""
    message = message.replace("--rke2-", "--")
    if match := re.match(r"unrecognized arguments: +(\S.*)", message):
        return explain_unknown_arguments(match[1].split(), options, command)
    if match := re.match(r"argument (\S+): ignored explicit argument", message):
        message = f"{match[1]} takes no value"
    elif match := re.match(r"argument (\S+): expected one argument", message):
        message = f"{match[1]} needs a value"
    elif (match := _INVALID_VALUE.fullmatch(message)) and not is_plain_value(match["value"]):
        message = match["problem"] + match["choices"]
    return f"{sanitize(message, _MAX_MESSAGE_LENGTH)}. See `{command} --help`."
