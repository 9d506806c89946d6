"""The checks of add-ons that have a status of their own."""
