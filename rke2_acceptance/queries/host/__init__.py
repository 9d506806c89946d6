"""What any host is asked, whatever the subject: files, units, clock, checkouts."""
