"""Stands for a mail provider. It sends nothing, and answers each mail with a 429 first. It prints
its URL.
"""

from http.server import BaseHTTPRequestHandler, HTTPServer

seen: set[str] = set()


class Provider(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        key = self.headers["Idempotency-Key"]
        self.send_response_only(202 if key in seen else 429)
        self.send_header("Retry-After", "1")
        self.end_headers()
        seen.add(key)


if __name__ == "__main__":
    server = HTTPServer(("127.0.0.1", 0), Provider)
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
