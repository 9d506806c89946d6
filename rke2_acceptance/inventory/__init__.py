"""The inventory of a cluster (its facts and limits), and the verdicts of gates."""
