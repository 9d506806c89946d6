name: an encrypted cluster with a CSI driver that works
phase: f
