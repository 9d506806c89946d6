"""The Secret with the Ceph user's key, which the operator creates in phase F2."""

import json
from typing import Final

from machines import cluster

NAME: Final = "csi-rbd-secret"
NAMESPACE: Final = "kube-system"
CEPH_USER_KEY: Final = "AQD_planted__BAA_key_of_the_ceph_user_=="
"""A fake key that Ceph can decode. The lab searches the reports for it to detect leaks."""


def recreate_ceph_secret(key: str = CEPH_USER_KEY) -> None:
    """Delete the Secret and create it again through the first server's API server.

    Raises:
        LabError: The API server rejected the request.
    """
    namespace_option = f"--namespace={NAMESPACE}"
    cluster.kubectl("delete", "secret", NAME, namespace_option, "--ignore-not-found")
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": NAME, "namespace": NAMESPACE},
        "stringData": {"userID": "kubernetes", "userKey": key},
    }
    cluster.kubectl("create", "--filename=-", stdin=json.dumps(secret))
