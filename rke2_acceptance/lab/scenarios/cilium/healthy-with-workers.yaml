name: Cilium is installed as designed, on six nodes
phase: d
