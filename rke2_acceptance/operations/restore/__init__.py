"""Gates the restore of an etcd snapshot. The suite observes, and the operator runs the commands."""
