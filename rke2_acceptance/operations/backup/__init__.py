"""The command `backup verify` on a cluster, and the facts that a verification records."""
