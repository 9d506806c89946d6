"""The test of the pod network: `rke2-acceptance network` (docs/network.md)."""
