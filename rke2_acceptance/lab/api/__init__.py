"""The lab's Kubernetes API.

A client certificate from an unknown CA aborts the TLS handshake, whereas a real API server responds
with 401.
"""
