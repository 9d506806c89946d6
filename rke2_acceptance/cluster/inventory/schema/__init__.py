"""The keys of an inventory file, from which its reader and its JSON Schema are derived."""
