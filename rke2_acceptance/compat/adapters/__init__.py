"""Code for old names that need more than an alias. A module is imported only when it is used."""
