"""What a procedure is: its steps and gates, its rules, and the tasks that it expands to."""
