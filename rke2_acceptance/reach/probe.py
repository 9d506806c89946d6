"""Whether an address accepts a TCP connection that the bastion opens."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.asking.requests import Opened, Refusal
from rke2_acceptance.reach.errors import ChannelRefusedError

if TYPE_CHECKING:
    from rke2_acceptance.asking.requests import TcpProbe
    from rke2_acceptance.reach.ssh.bastion import BastionLink


def probe(bastion: BastionLink, request: TcpProbe) -> Opened | Refusal:
    """Connect and close. What the bastion's kernel says of a failure is the refusal's reason.

    Raises:
        LinkError: the bastion cannot be asked, forbids it, or has no answer within the limit.
    """
    at, started = datetime.now(UTC), time.monotonic()
    try:
        channel = bastion.channel(request.address, request.port, request.limit)
    except ChannelRefusedError as refusal:
        return Refusal(request, str(refusal), at, time.monotonic() - started)
    channel.close()
    return Opened(request, at, time.monotonic() - started)
