"""Named faults of the lab: how one is declared, and those that belong to no subject."""
