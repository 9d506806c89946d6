"""The CSI driver, and the life of one volume (F2)."""
