"""The mode of the lab that runs a real Cilium on a real RKE2."""
