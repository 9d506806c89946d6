"""Objects that a gate tries the cluster with: labelled, recorded, always removed."""
