"""The stages that restore a snapshot on real pods by running only what the suite prints."""
