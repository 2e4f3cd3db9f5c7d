"""A container registry on loopback: the read side of the OCI distribution API, with token authentication."""

from __future__ import annotations

import base64
import hashlib
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

USER = "puller"


class FakeRegistry(ThreadingHTTPServer):
    """`responses` holds (status, headers, body) by path; `requests` records (path, Authorization). GET only."""

    def __init__(self, password: str | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.password = password
        self.realm = f"http://{self.host}/token"
        self.responses: dict[str, tuple[int, dict[str, str], object]] = {}
        self.requests: list[tuple[str, str]] = []

    def push(self, image: str, *architectures: str) -> str:
        """Publish ``repository:tag``, as an index if there are several architectures; return its reference."""
        repository, _, tag = image.partition(":")
        platforms = [{"os": "linux", "architecture": architecture} for architecture in architectures]
        manifest: object = {"manifests": [{"platform": platform} for platform in platforms]}
        if len(platforms) == 1:
            digest = "sha256:" + hashlib.sha256(json.dumps(platforms[0]).encode()).hexdigest()
            self.responses[f"/v2/{repository}/blobs/{digest}"] = (200, {}, platforms[0])
            manifest = {"config": {"digest": digest}}
        self.responses[f"/v2/{repository}/manifests/{tag}"] = (200, {}, manifest)
        return f"{self.host}/{image}"

    def token(self, scope: str) -> str:
        return f"token-for-{scope}"

    def respond(self, url: str, authorization: str) -> tuple[int, dict[str, str], object]:
        path = urlsplit(url).path
        query = parse_qs(urlsplit(url).query)
        self.requests.append((path, authorization))
        denied = {"errors": [{"code": "UNAUTHORIZED", "detail": authorization}]}
        if path == "/token":
            basic = "Basic " + base64.b64encode(f"{USER}:{self.password}".encode()).decode()
            if query["service"] != ["test"] or (self.password and authorization != basic):
                return 401, {}, denied
            return 200, {}, {"token": self.token(query["scope"][0])}
        scope = f"repository:{path.removeprefix('/v2/').rsplit('/', 2)[0]}:pull"
        if path.startswith("/v2/") and authorization != f"Bearer {self.token(scope)}":
            return (
                401,
                {"WWW-Authenticate": f'Bearer realm="{self.realm}",service="test",scope="{scope}"'},
                denied,
            )
        return self.responses.get(path, (404, {}, {"errors": [{"code": "MANIFEST_UNKNOWN"}]}))


class _Handler(BaseHTTPRequestHandler):
    server: FakeRegistry

    def do_GET(self) -> None:
        status, headers, body = self.server.respond(self.path, self.headers.get("Authorization", ""))
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def serve_registry(password: str | None = None) -> Iterator[FakeRegistry]:
    """Run a registry. With a password, only `USER` gets a token."""
    with FakeRegistry(password) as registry:
        threading.Thread(target=registry.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()


def write_auth_file(directory: Path, host: str, password: str) -> str:
    """Write a Docker ``config.json`` as ``docker login`` does, and return its path."""
    path = directory / "registry-auth.json"
    path.write_text(
        json.dumps({"auths": {host: {"auth": base64.b64encode(f"{USER}:{password}".encode()).decode()}}})
    )
    return str(path)
