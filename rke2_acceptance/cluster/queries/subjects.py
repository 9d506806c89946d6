"""The subjects of findings. A subject decides which logs and events explain its finding."""

from enum import StrEnum, auto
from typing import NamedTuple


class Kind(StrEnum):
    """What a subject is."""

    POD = auto()
    READY_POD = auto()
    """A pod that is Ready although its work is not being done."""
    WORKLOAD = auto()
    """A controller, a Job or a chart's installer, under the name that its pods give it."""
    RESTARTS = auto()
    """A workload whose pods have restarted, and may be Ready again."""
    DELETION = auto()
    """A workload whose pods do not terminate."""
    COMPONENT = auto()
    """A part of the platform, such as `kube-scheduler`, whose work is not done. It may be Ready."""
    SERVICE = auto()
    API_SERVICE = auto()
    CLAIM = auto()
    VOLUME = auto()
    ATTACHMENT = auto()
    NODE = auto()
    TAINT = auto()
    """The taint that keeps pods off the named node until it has been initialized."""
    NETWORK = auto()
    """The CNI and kube-proxy of the named node."""
    STATE = auto()
    """What the rules on state find about the named node."""
    DNS = auto()
    """The cluster's DNS, which has not resolved the given name."""
    KEEPALIVED = auto()
    """keepalived on the named server."""
    RKE2 = auto()
    """RKE2 and its programs on a node that has failed."""
    HUNG_NODE = auto()
    """A node on which a program hangs. The errors of its other programs are only effects."""
    RKE2_RESTARTS = auto()
    """The earlier exits of RKE2 on the named node, where it may be running again."""
    SNAPSHOTS = auto()
    """The saving and uploading of snapshots on the named server."""
    MANIFESTS = auto()
    """The deployment of RKE2's bundled manifests by the named server."""
    STATIC_PODS = auto()
    """The static pods that are failing on the named node."""
    MISSING_STATIC_POD = auto()
    """A static pod that the named node has not created."""


class Subject(NamedTuple):
    """Something that can be examined.

    Attributes:
        kind: What it is.
        name: Its name, which is `namespace/name` if it has a namespace.
        detail: What to look for in a shared log, such as an error id or an object's name.
        is_temporary: Whether a gate has created it, and removes it before anyone can look at it.
    """

    kind: Kind
    name: str
    detail: str = ""
    is_temporary: bool = False
