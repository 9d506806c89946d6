"""A mutating webhook that adds a variable to the first container of a Deployment.

The arguments are its address, its port, and the file with its certificate and key.
"""

import base64
import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

_PATCH = {
    "op": "add",
    "path": "/spec/template/spec/containers/0/env",
    "value": [{"name": "INJECTED", "value": "true"}],
}


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        """Allow the request, with the patch."""
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        review["response"] = {
            "uid": review.pop("request")["uid"],
            "allowed": True,
            "patchType": "JSONPatch",
            "patch": base64.b64encode(json.dumps([_PATCH]).encode()).decode(),
        }
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main(address: str, port: str, certificate: str) -> None:
    """Serve admission requests until the process is stopped."""
    server = ThreadingHTTPServer((address, int(port)), _Handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
