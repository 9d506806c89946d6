"""kubectl on the lab's hosts.

kubectl supports `get`, `describe node`, `logs`, `exec`, `wait`, `create`, `apply`, `run`, `expose`,
`label`, `taint`, `patch`, `delete`, `cordon`, `uncordon` and `drain`. It cannot print YAML, and its
JSONPath supports only plain fields.
"""
