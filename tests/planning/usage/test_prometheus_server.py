"""Reading usage over HTTP: from a real Prometheus, and from a server that refuses."""

import os
import shutil
import socket
import struct
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.request import Request, urlopen

import numpy as np
import pyarrow as pa
import pytest
from shop_cluster import EXPECTED_DAYS, GIB, TIMES, capacity, days_left, exported

import needs
from meshlab.model.errors import InputError, LiveError


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, data):
    return bytes([number << 3 | 2]) + varint(len(data)) + data


def remote_write(url, series, times):
    """Send a WriteRequest of the Prometheus remote-write protocol 1.0."""
    body = b""
    for labels, values in series:
        parts = [field(1, field(1, k.encode()) + field(2, v.encode())) for k, v in sorted(labels.items())]
        for time, value in zip(times, values, strict=True):
            parts.append(field(2, b"\x09" + struct.pack("<d", value) + b"\x10" + varint(round(time * 1000))))
        body += field(1, b"".join(parts))
    headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    urlopen(
        Request(f"{url}/api/v1/write", pa.compress(body, "snappy", asbytes=True), headers), timeout=120
    ).close()


@pytest.fixture
def prometheus(tmp_path):
    program = shutil.which("prometheus", path=os.environ.get("MESHLAB_VENDOR_BIN")) or shutil.which(
        "prometheus"
    )
    if not program:
        needs.skip("Prometheus")
    (tmp_path / "prometheus.yml").write_text("scrape_configs: []\n")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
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


@pytest.mark.long
@pytest.mark.timeout(120)
def test_usage_is_read_from_a_real_prometheus(prometheus):
    days = np.arange(-14 * 96, 1) / 96
    remote_write(prometheus, exported(days), TIMES[-1] + days * 86_400)
    result = capacity(prometheus=prometheus)
    assert {key: days_left(result)[key] for key in EXPECTED_DAYS} == pytest.approx(EXPECTED_DAYS, rel=0.02)
    peak = result.usage()["peak"]
    assert [peak["web", "memory"], peak["web", "cores"], peak["wk-1", "cores"]] == pytest.approx(
        [2 * GIB, 0.25, 0.7]
    )
    assert result.headroom.days == pytest.approx(150, abs=3)


@pytest.mark.parametrize("status", [401, 302, 200])
def test_credentials_are_sent_once_and_never_shown(status):
    seen = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            seen.append(self.headers["Authorization"])
            self.send_response_only(status)
            self.send_header("Location", "/login")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            with pytest.raises(LiveError) as error:
                capacity(prometheus=f"http://me:hunter2@127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()
    assert seen == ["Basic bWU6aHVudGVyMg=="]
    assert "hunter2" not in str(error.value)


@pytest.mark.parametrize("kind", [str, Path])
def test_url_given_as_usage_file_is_not_shown(kind):
    with pytest.raises(InputError) as error:
        capacity(usage=kind("https://me:hunter2@prometheus.invalid"))
    assert error.value.problems[0].file == "usage"
    assert "hunter2" not in str(error.value)
