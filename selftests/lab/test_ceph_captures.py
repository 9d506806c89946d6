"""Tests that the lab's network tools match captures of real ones on the path to Ceph."""

import re

import pytest

from selftests.components.captured import find_captures
from selftests.lab.world import ask, world_at

NODE, GATEWAY = "rke-cp01", "wetopi-natgw01"
# These patterns match what varies between correct runs.
NORMALIZATIONS = (
    (r"= \d[\d./]* ms", "= T"),
    (r"time=[\d.]+ ms", "time=T"),
    (r" +\d+\.\d{3} ?ms", " T"),
    (r"time \d+ms", "time T"),
    (r"(?<=\[)(?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}(?=\])", "MAC"),
)


def normalize(text):
    """Return the text with placeholders for times and MAC addresses."""
    for pattern, name in NORMALIZATIONS:
        text = re.sub(pattern, name, text)
    return text.rstrip()


@pytest.mark.parametrize(
    ("host", "command", "note", "fault"),
    [
        (NODE, "traceroute -n -N", "all is well", None),
        (NODE, "tracepath", "all is well", None),
        (NODE, "ping -n -c 3 -W 2 192", "all is well", None),
        (NODE, "ping .* -s 1472", "all is well", None),
        (NODE, "ping .* -s 1473", "all is well", None),
        (GATEWAY, "arping", "somebody has it", None),
        (GATEWAY, "arping", "nobody else has it", None),
        (GATEWAY, "busybox arping", "somebody has it", None),
        (GATEWAY, "busybox arping", "nobody else has it", None),
        (GATEWAY, "arping", "no such leg", None),
        (NODE, "traceroute", "the gateway drops", ("ceph-rule-missing", "out")),
        (NODE, "tracepath", "the gateway drops", ("ceph-rule-missing", "out")),
        (NODE, "ping", "the gateway drops", ("ceph-rule-missing", "out")),
        (NODE, "traceroute", "nobody answers the gateway's ARP", "ceph-monitor-silent"),
        (NODE, "tracepath", "nobody answers the gateway's ARP", "ceph-monitor-silent"),
        (NODE, "ping", "nobody answers the gateway's ARP", "ceph-monitor-silent"),
    ],
)
def test_output_matches_the_capture(host, command, note, fault):
    (measured,) = find_captures("ceph-way.out", rf"^{command}.*# {note}$")
    line = measured.command.partition("  #")[0]
    sudo = "sudo -n " if host == GATEWAY else ""
    result = ask(world_at("f", *([fault] if fault else [])), host, f"{sudo}{line}")
    assert result.rc == measured.rc
    assert normalize(result.out) == normalize(measured.stdout)
    assert normalize(result.err) == normalize(measured.stderr)


def test_sysctl_reports_a_missing_setting_and_prints_the_others():
    (measured,) = find_captures("ceph-way.out", r"^sysctl")
    result = ask(world_at("f"), GATEWAY, measured.command)
    assert (result.rc, result.err) == (measured.rc, measured.stderr)
    assert re.sub(" = .*", "", result.out) == re.sub(" = .*", "", measured.stdout)


def test_git_reports_when_ceph_routing_was_enabled():
    world = world_at("f")
    host, path = next(iter(world.operations.repositories))
    line = f"git -C {path} log -1 --format=%ct -G'^natgw_ceph_routing_enabled:' HEAD"
    enabled_at = int(ask(world, host, line).out)
    introduced_at = int(ask(world_at("f", "ceph-not-flipped"), host, line).out)
    assert 0 < introduced_at < enabled_at
