"""The fake `rke2 certificate check --output json`, which lists this machine's certificates."""

from __future__ import annotations

import json
import ssl
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence


def run_certificate_check(_: Sequence[str]) -> int:
    """Print each certificate's expiry and return 0 even if one has expired, as RKE2 does."""
    data, rows = Path("/var/lib/rancher/rke2"), []
    for path in (*data.glob("agent/*.crt"), *data.glob("server/tls/**/*.crt")):
        argv = ["/usr/bin/openssl", "x509", "-noout", "-enddate", "-in", str(path)]
        stdout = subprocess.check_output(argv, text=True)
        expiry = ssl.cert_time_to_seconds(stdout.strip().removeprefix("notAfter="))
        rows.append(
            {
                "Filename": path.name,
                "ExpiryTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(expiry)),
                "Status": "OK" if expiry > time.time() else "EXPIRED",
            }
        )
    sys.stdout.write(json.dumps({"Certificates": rows}) + "\n")
    return 0
