"""The mode of the lab in which pods really run: its layers, its cluster and its stages."""
