"""`rke2 certificate check --output json`, of the certificates that this machine has."""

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
    """As the real one, it ends with 0 whatever it finds."""
    data, rows = Path("/var/lib/rancher/rke2"), []
    for path in (*data.glob("agent/*.crt"), *data.glob("server/tls/**/*.crt")):
        asked = ["/usr/bin/openssl", "x509", "-noout", "-enddate", "-in", str(path)]
        said = subprocess.check_output(asked, text=True)
        end = ssl.cert_time_to_seconds(said.strip().removeprefix("notAfter="))
        rows.append(
            {
                "Filename": path.name,
                "ExpiryTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(end)),
                "Status": "OK" if end > time.time() else "EXPIRED",
            }
        )
    sys.stdout.write(json.dumps({"Certificates": rows}) + "\n")
    return 0
