"""The codes of the network test's findings, for `explain`. It imports nothing heavy."""

from typing import Final

FINDING_CODES: Final = {
    "network.blocked": "Neither TCP nor UDP passes between pods on some nodes.",
    "network.forwarding": "A node does not forward packets, so its pods are cut off.",
    "network.mtu": "Only packets of the pods' full MTU are lost.",
    "network.tcp": "TCP fails between pods, although UDP works.",
    "network.udp": "UDP fails between pods, although TCP works.",
    "network.host": "Pods reach each other, but a host does not reach them.",
    "network.loss": "Probes pass only some of the time.",
    "network.services": "Services fail from a node, although their pod answers.",
    "network.api": "Only the Service of the Kubernetes API fails.",
    "network.dns-pod": "A DNS pod answers no query.",
    "network.dns": "Lookups fail from a node, although the DNS pods work.",
    "network.address": "Two test pods have the same address, or one lacks an IP version.",
    "network.policy": "Traffic fails, and a cluster-wide policy may deny it.",
    "network.node": "A node was not tested, because it is not Ready.",
    "network.pod": "A node was not tested, because its test pod did not start or has stopped.",
    "network.image": "The image's wget or nslookup does not work even inside the pod.",
    "network.exec": "The probes could not be run in a pod.",
    "network.ssh": "The probes could not be run on a host.",
    "network.unknown": "The test could not start or finish.",
    "network.leftover": "An expired namespace of another run could not be removed.",
}
"""The meaning of each code."""
