"""The command line `cilium`, one command a file."""
