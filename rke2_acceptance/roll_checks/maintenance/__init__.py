"""The checks that are particular to each kind of maintenance."""
