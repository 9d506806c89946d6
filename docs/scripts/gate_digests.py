"""Writes the digests by which a run recognizes the built-in gates' tests as unedited."""

from rke2_acceptance.procedures.gates.released_tests import DIGESTS_FILE, render_digests
from rke2_acceptance.procedures.gates.sources import locate_built_in_tests

if __name__ == "__main__":
    DIGESTS_FILE.write_text(render_digests(locate_built_in_tests()), encoding="utf-8")
