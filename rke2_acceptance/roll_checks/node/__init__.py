"""The checks that a changed node runs what it should, and has recovered."""
