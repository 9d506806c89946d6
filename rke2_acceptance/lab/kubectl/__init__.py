"""kubectl on the lab's hosts."""
