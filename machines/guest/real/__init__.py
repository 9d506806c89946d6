"""The parts of the fake `rke2` that run real pods under containerd and a real kubelet."""
