"""H6 looks in the default directory for copies, although the inventory does not name it."""

import re
import time

import pytest

from rke2_acceptance.lab.replies import CannedReply


@pytest.mark.parametrize(
    ("example", "hours", "expected"),
    [
        ("edge", 1, {}),
        ("edge", 100, {"H6.no-copy snapshots": "WARN"}),
        # This cluster's admin host is its server, so a copy there protects nothing.
        ("single-server", 1, {"H6.no-copy snapshots": "WARN"}),
    ],
)
def test_only_a_recent_copy_outside_the_servers_counts(lab, example, hours, expected):
    def add_copy(world):
        taken = round(time.time() - 3600 * hours)
        line = f"regular file 651296 {taken} /copies/etcd-snapshot-a-{taken}\n"
        world.replies.insert(
            0, CannedReply(re.compile("rke2-snapshots"), host="*", stdout=line.encode())
        )

    assert lab.run("H6", add_copy, example=example).levels == expected
