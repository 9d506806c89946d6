"""What an inventory alone says about the drills that its cluster can tolerate."""
