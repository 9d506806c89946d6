"""What a run hands to the gates that change something."""
