"""Verdicts on pytest's console, in JUnit and in pytest-html's page."""
