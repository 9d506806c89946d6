"""The lab's state: the world, its hosts and its timeline."""
