"""Replaces the words of every finding, to show that no decision depends on them."""

import hashlib
from contextlib import contextmanager

import pytest

from rke2_acceptance.cluster.queries.findings import Finding

# The new text has none of the old words, but some that would mislead code that searches it.
MISLEADING = "reworded NOSPACE rke-cp03 etcd-rke-cp03 server-3"


def reword(text):
    """Return another text. Equal texts stay equal, and different ones stay different."""
    if not text or text.startswith(MISLEADING):
        return text
    return f"{MISLEADING} {hashlib.sha256(ascii(text).encode()).hexdigest()[:12]}"


def reword_parts(parts):
    texts = parts.keys() & {"observed", "expected", "hint"}
    lists = parts.keys() & {"details", "diagnose", "fix"}
    return {
        **parts,
        **{name: reword(parts[name]) for name in texts},
        **{name: tuple(map(reword, parts[name])) for name in lists},
    }


@contextmanager
def reworded_findings():
    """Reword each finding that is created or copied within the block."""
    build = Finding._from_parts.__func__

    def build_reworded(cls, inherited, changes):
        return build(cls, reword_parts(inherited), reword_parts(changes))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Finding, "_from_parts", classmethod(build_reworded))
        yield
