"""The components of a cluster; each module queries, parses and checks one of them."""
