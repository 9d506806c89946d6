"""Shows verdicts on the console, in JUnit XML and in the HTML report."""
