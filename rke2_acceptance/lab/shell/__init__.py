"""The shell that runs command lines on the lab's hosts."""
