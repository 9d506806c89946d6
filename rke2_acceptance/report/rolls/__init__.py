"""Describes upgrades and maintenance for the console and the HTML pages."""
