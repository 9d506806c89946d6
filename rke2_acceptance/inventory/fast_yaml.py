"""Parses ordinary YAML with libyaml, which is several times as fast as PyYAML's own parser.

The two parsers disagree about unusual text and word their errors differently. libyaml therefore
gets only ordinary text, and callers use PyYAML's parser for everything else and for every error.
"""

from __future__ import annotations

import re
from typing import Any, Final

import yaml

_UNUSUAL_TEXT: Final = re.compile(
    r"[^\n -~]|[!%&*>?\\|]|:[,\[\]{}]|\S#|[\[{,]\s*:|^\.\.\.", re.MULTILINE
)
"""Matches anything but ASCII, tags, directives, anchors, escapes, block scalars and odd keys."""


def compose_ordinary_yaml(text: str, max_depth: int) -> yaml.Node | None:
    """Return the root node of a document, or None if PyYAML's own parser has to read it."""
    lines = (
        line for line in text.split("\n") if line.lstrip(" ")[:1] != "#" or not line.isprintable()
    )
    if not yaml.__with_libyaml__ or _UNUSUAL_TEXT.search("\n".join(lines)):
        return None
    try:
        # libyaml's composer recurses in C, so deep nesting would crash the process.
        depth = 0
        for event in yaml.parse(text, yaml.CSafeLoader):
            if isinstance(event, yaml.CollectionStartEvent):
                depth += 1
            elif isinstance(event, yaml.CollectionEndEvent):
                depth -= 1
            elif isinstance(event, yaml.ScalarEvent) and not (event.value or event.style):
                # The parsers can place an empty value on different lines.
                return None
            if depth >= max_depth:
                return None
        node: yaml.Node | None = yaml.compose(text, yaml.CSafeLoader)
    except (yaml.YAMLError, ValueError):
        return None
    return node


def load_yaml(content: bytes, max_depth: int = 16) -> Any:
    """Return what `yaml.safe_load` returns, or raise what it raises."""
    node = compose_ordinary_yaml(content.decode(), max_depth) if content.isascii() else None
    if node is None:
        return yaml.safe_load(content)
    return yaml.constructor.SafeConstructor().construct_document(node)
