name: Cilium passes its own acceptance on six nodes
phase: d2
