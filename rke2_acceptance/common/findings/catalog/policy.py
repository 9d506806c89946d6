"""The words with which the catalogue says how a roll treats each finding code.

Each code declares its own policy, because a new code could be forgotten in a separate list.
"""

from enum import StrEnum


class Policy(StrEnum):
    """An exception to the rule that a new failure stops a roll until it ends or is accepted."""

    NEVER_ACCEPTED = "never-accepted"
    """Neither an acceptance nor a waiver lets a roll go on."""
    COUNTER = "counter"
    """It counts a day's events in `occurrences`, and stops a roll only while they keep changing."""
    SETTLES = "settles"
    """Even as a mere risk it can be the end of a change, so a gate waits for it to go away."""
    KEEPS_GRACE_PERIOD = "keeps-grace-period"
    """Users or autoscalers cause it briefly, so its whole check keeps health's grace period."""

    CAUSED_BY_RESTART = "caused-by-restart"
    """Draining and restarting a node causes it, so it is excused while that node is changed."""
    CAUSED_BY_NODE_OUTAGE = "caused-by-node-outage"
    """A restart excuses it only if its `cause` is the outage of the node or of its etcd member."""
    CAUSED_BY_REPLACEMENT = "caused-by-replacement"
    """It is excused while its node is being replaced."""
    CAUSED_BY_CORDON = "caused-by-cordon"
    """It is excused on the next node, which an operator may cordon before asking for it."""
    CAUSED_BY_KEY_ROTATION = "caused-by-key-rotation"
    """It is excused during a key rotation, when a server cannot read Secrets until it restarts."""
    CAUSED_BY_WAITING_CHART = "caused-by-waiting-chart"
    """Health excuses it for the installer of a bundled chart until all servers are upgraded."""
    CAUSED_BY_BROKEN_CNI = "caused-by-broken-cni"
    """It is a symptom if the CNI holds up the workload's pods, and then fails for tenants too."""
    REPORTS_SKIPPED_NODE = "reports-skipped-node"
    """It says that a node was skipped, so skipping that node does not excuse it."""

    ENDED_BY_UPGRADE = "ended-by-upgrade"
    """It comes from mixed versions, so it does not stop an upgrade before the last step."""
    ENDED_BY_CHART_UPGRADE = "ended-by-chart-upgrade"
    """For the installer of a bundled chart, it stops no upgrade while servers' versions differ."""
    REPAIRED_BY_RESTART = "repaired-by-restart"
    """A start of RKE2 repairs it, so it stops maintenance only once its node has restarted."""
    REPAIRED_BY_CERTIFICATE_ROTATION = "repaired-by-certificate-rotation"
    """It does not stop a rotation of the certificates, but must be gone at its end."""
    REPAIRED_BY_KEY_ROTATION = "repaired-by-key-rotation"
    """It does not stop a rotation of the encryption key, but must be gone at its end."""

    USER_ACTIVITY = "user-activity"
    """It is no damage that a roll does, so it only warns once the roll is open."""
    USER_ACTIVITY_IF_PENDING = "user-activity-if-pending"
    """It only warns if its claim is Pending, and so is new. A claim that was lost stops a roll."""
    WORKLOAD = "workload"
    """Outside RKE2's namespaces, the gates that compare workloads with the baseline decide."""
    WORKLOAD_IF_RECORDED = "workload-if-recorded"
    """Those gates decide only if the baseline has records of pods, which older ones lack."""
    SYSTEM_WORKLOAD = "system-workload"
    """Those gates also decide in RKE2's namespaces, unless it is about a static pod."""
