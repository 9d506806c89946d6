"""What the imitated programs share: their flags, their JSON, their tables."""

import json
from collections.abc import Sequence
from datetime import datetime

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.tools.call import Options, split


def go_flags(name: str, words: Sequence[str], flags: str = "", valued: str = "") -> Options:
    """Sort the arguments of a Go program, which knows these flags without and with a value."""
    known, refuse = flags.split(), "Error: unknown flag: {flag}"
    return split(
        words, flags=known, valued=valued.split(), name=name, refuse=refuse, clustered=False
    )


def compact(document: object) -> str:
    """JSON as Go writes it."""
    return json.dumps(document, separators=(",", ":"))


def aligned(rows: Sequence[Sequence[str]], gap: str = " ") -> list[str]:
    """The lines of a table whose columns are as wide as their widest cell."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [gap.join(map(str.ljust, row, widths)).rstrip(" ") for row in rows]


def metadata_of(name: str, uid: str, created: datetime, **more: object) -> Object:
    """An object's metadata, in the API's order."""
    fields = {"creationTimestamp": stamp(created), "name": name, "uid": uid, **more}
    return dict(sorted(fields.items()))
