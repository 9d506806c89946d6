"""A simulation of the `cilium` CLI, with one module per subcommand."""
