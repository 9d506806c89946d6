"""Finds the line of a syntax error in a YAML file on a node, without reading what the file says.

sed replaces every word on the node by `x`. The indentation and the punctuation between the words
remain, and that outline is valid YAML if the file is.
"""

from __future__ import annotations

import re
import shlex
from functools import lru_cache
from typing import Final

import yaml

_LETTER: Final = r'[^]{}["\x27, \t\n\r#&*!|>%@`?:.-]'
_INDICATOR: Final = r"[#&*!|>%@`?:.-]"
_OUTLINE_SCRIPT: Final = ";".join(
    (
        r"s/^\xef\xbb\xbf//",
        r's/\\[\\"]/x/g',
        # The header of a block scalar, such as `|2`, must not become a word.
        r"s/([|>])[-+1-9]+/\1/g",
        rf"s/{_LETTER}+({_INDICATOR}+{_LETTER}+)*/x/g",
    )
)
_MAX_OUTLINE_LENGTH: Final = 256 * 1024


def build_outline_command(path: str) -> str:
    """Return a command that prints the outline of a file."""
    return f"sudo -n sed -zE '{_OUTLINE_SCRIPT}' {shlex.quote(path)}"


# Most nodes have the same outline, and several gates ask for it.
@lru_cache(maxsize=64)
def find_syntax_error(outline: str) -> int | None:
    """Return the first line at which the file stops being a YAML mapping, or None.

    The result is also None for a file that is too long or is UTF-16, which the filter for the keys
    then refuses.
    """
    if "\0" in outline or len(outline) > _MAX_OUTLINE_LENGTH:
        return None
    # Unlike PyYAML, RKE2's parser rejects a tab only in the indentation of a block.
    if outline.lstrip().startswith("{"):
        outline = outline.replace("\t", " ")
    outline = re.sub(r"(?m)\S.*", lambda text: text[0].replace("\t", " "), outline)
    try:
        return _find_wrong_root(outline)
    except yaml.MarkedYAMLError as error:
        # An unclosed quote is noticed only at the end of the file.
        is_in_token = isinstance(error, yaml.scanner.ScannerError) and error.context_mark
        mark = error.context_mark if is_in_token else error.problem_mark
        return mark.line + 1 if mark else 1
    except yaml.YAMLError:
        return None


def _find_wrong_root(outline: str) -> int | None:
    """Parse the first document, and return its first line if it is not a mapping or empty."""
    is_root = False
    for event in yaml.parse(outline):
        is_list = isinstance(event, yaml.SequenceStartEvent)
        if is_root and (is_list or (isinstance(event, yaml.ScalarEvent) and event.value)):
            return event.start_mark.line + 1 if event.start_mark else 1
        if isinstance(event, yaml.DocumentEndEvent):
            break
        is_root = isinstance(event, yaml.DocumentStartEvent)
    return None
