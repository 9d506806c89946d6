"""Creates the TLS context for a kubeconfig's CA and client certificate, without using the disk."""

import os
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


def create_tls_context(
    authority: str, certificate: str, key: str, *, verify: bool = True
) -> ssl.SSLContext:
    """Return a context that trusts only `authority`, or the system's CAs if that is empty.

    It presents the client certificate if there is one. All three arguments are PEM.

    Raises:
        OSError: The key is not that of the certificate. This is not always an `ssl.SSLError`,
            because Python reports the failed seek instead if OpenSSL has read from a pipe.
        ValueError: An argument is not valid PEM.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # Like kubectl, trust the kubeconfig's CA even if it is an intermediate without its root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif authority:
        context.load_verify_locations(cadata=authority)
    else:
        context.load_default_certs()
    if certificate:
        with _open_in_memory(certificate) as certificate_path, _open_in_memory(key) as key_path:
            # Without a password, OpenSSL would prompt on the terminal for an encrypted key.
            context.load_cert_chain(certificate_path, key_path, password="")
    return context


@contextmanager
def _open_in_memory(text: str) -> Iterator[str]:
    """Yield the path of a pipe, from which OpenSSL can read the text once."""
    data = text.encode("ascii")
    read_end, write_end = os.pipe()

    def write() -> None:
        with suppress(BrokenPipeError), os.fdopen(write_end, "wb") as pipe:
            pipe.write(data)

    # A thread writes, because a long chain of certificates may not fit into the pipe.
    threading.Thread(target=write, name="write-pem", daemon=True).start()
    try:
        yield f"/dev/fd/{read_end}"
    finally:
        os.close(read_end)
