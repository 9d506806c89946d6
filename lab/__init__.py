"""The embedded lab's scenarios, and its door; the lab itself is `rke2_acceptance.lab`."""
