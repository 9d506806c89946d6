"""Finds the causes of failures and decides which repairs may be printed, for every kind of run."""
