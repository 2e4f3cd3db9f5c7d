"""A real Prometheus, and a scripted HTTP server for responses that it does not produce."""

import json
import socket
import struct
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen

import pyarrow as pa

from support import needs


def encode_varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + encode_varint(number >> 7)


def encode_field(number, data):
    return bytes([number << 3 | 2]) + encode_varint(len(data)) + data


def remote_write(url, series, times):
    """Send a WriteRequest of the Prometheus remote-write protocol 1.0."""
    body = b""
    for labels, values in series:
        parts = [
            encode_field(1, encode_field(1, k.encode()) + encode_field(2, v.encode()))
            for k, v in sorted(labels.items())
        ]
        for time, value in zip(times, values, strict=True):
            parts.append(
                encode_field(
                    2, b"\x09" + struct.pack("<d", value) + b"\x10" + encode_varint(round(time * 1000))
                )
            )
        body += encode_field(1, b"".join(parts))
    headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    urlopen(
        Request(f"{url}/api/v1/write", pa.compress(body, "snappy", asbytes=True), headers), timeout=120
    ).close()


@contextmanager
def real_prometheus(tmp_path, host="127.0.0.1"):
    """Run a Prometheus that accepts remote writes, and yield its URL."""
    program = needs.find_program("prometheus") or needs.skip("Prometheus")
    (tmp_path / "prometheus.yml").write_text("scrape_configs: []\n")
    with socket.create_server((host, 0)) as probe:
        address = f"{host}:{probe.getsockname()[1]}"
    options = [
        f"--web.listen-address={address}",
        "--web.enable-remote-write-receiver",
        "--storage.tsdb.min-block-duration=30d",
        "--storage.tsdb.retention.time=100y",
    ]
    with subprocess.Popen([program, *options], cwd=tmp_path, stderr=subprocess.PIPE, text=True) as server:
        try:
            log = ""
            while "ready to receive" not in log:
                line = server.stderr.readline()
                assert line, log
                log += line
            yield f"http://{address}"
        finally:
            server.kill()


@contextmanager
def scripted_server(respond):
    """Yield a URL and the requests to it. `respond` maps a request to a status and a JSON document or bytes."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            url = urlsplit(self.path)
            requests.append(SimpleNamespace(path=url.path, form=parse_qs(url.query), headers=self.headers))
            status, body = respond(requests[-1])
            if status:
                self.send_response_only(status)
                self.send_header("Location", "/login")
                self.end_headers()
                self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()


def make_range_result(series, times, **extra_fields):
    """Return a range result with the given (labels, values) pairs."""
    result = [
        {"metric": labels, "values": list(zip(times, map(str, values), strict=True))}
        for labels, values in series
    ]
    return {"status": "success", "data": {"resultType": "matrix", "result": result}, **extra_fields}


def with_labels(series, factor=1.0, **labels):
    return [(original | labels, values * factor) for original, values in series]
