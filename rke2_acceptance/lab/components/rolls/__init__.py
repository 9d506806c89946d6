"""Upgrades and maintenance in the lab: its operator, its history and their faults.

Under `watch` with `--authorize` or a Plan for RKE2, the simulated system-upgrade-controller changes
the nodes instead of the lab's operator. The faults `rke2-version` and `etcd-version` set the
starting versions. A restart renews expiring certificates, but repairs none of a scenario's other
faults.

The key rotation follows a recording of k3s, and everything else follows RKE2's source code and
manual.
"""
