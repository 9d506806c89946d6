"""The scenarios and the entry point of the embedded lab, which is in `rke2_acceptance.lab`."""
