"""The rules that say whether RKE2 will start on a node, for rolls and for examinations."""
