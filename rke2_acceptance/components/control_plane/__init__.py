"""The health of the control plane, and the drill that stops one of its servers."""
