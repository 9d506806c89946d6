name: Cilium is installed as designed
phase: e
