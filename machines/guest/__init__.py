"""The fake `rke2` that runs inside a machine. It uses only the standard library and PyYAML."""
