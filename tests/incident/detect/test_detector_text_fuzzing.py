"""Fuzz test: the detectors finish without raising on corrupted log lines."""

from __future__ import annotations

import json

from detector_harness import run_detectors
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.incident.detect.table import DETECTORS

LINES = (
    "2026-05-02T03:00:00+00:00 node-7 kernel: [9000.000000] Out of memory: Killed process 7 (geth) total-vm:9kB",
    "2026-05-02T03:00:00+00:00 node-7 systemd[1]: geth.service: Main process exited, code=killed, status=9/KILL",
    "WARN [05-02|03:01:01.000] Head state missing, repairing            number=21,500,000 hash=ab..cd",
    "INFO [05-02|03:01:09.000] Loaded most recent local block           number=21,470,000 hash=ab..cd age=4d4h10m",
    "03:00:00.000 ERROR [a] [net](A.java:7) Process block failed, Num:700,ID:00ab, reason: Does not support code : 88",
    "03:05:00.000 ERROR [a] [net](A.java:7) Process block failed, Num:700,ID:00ab, reason: Does not support code : 88",
    "2026-05-02T02:59:00.000000Z  INFO Status connected_peers=31 latest_block=21500000",
    "[2026-05-02T03:00:00.000000000Z WARN  a::b] health check: behind by 77 slots: me=1000, latest cluster=1077",
    "03:00:05.250000 IP 192.0.2.1.51820 > 192.0.2.2.51820: UDP, length 148",
    "PING 192.0.2.1 (192.0.2.1) 1372(1400) bytes of data.",
    json.dumps(
        {
            "metric": {"__name__": "up", "instance": "a"},
            "values": [[0, "1"], [30, "1"], [60, "1"], [900, "1"]],
        }
    ),
    json.dumps({"block": "Num:7", "solidityBlock": "Num:6", "currentTimeMillis": 1_777_680_000_000}),
    json.dumps({"jsonrpc": "2.0", "result": {"currentBlock": "0x10", "highestBlock": "0x20"}}),
    json.dumps(
        {
            "detail-type": "x",
            "time": "2026-05-02T03:00:00Z",
            "detail": {"instance-id": "i-1", "state": "stopped"},
        }
    ),
)


@settings(max_examples=40, deadline=None)
@given(
    st.lists(
        st.tuples(st.sampled_from(LINES), st.integers(0, 150), st.text('0123456789=,: {}"-', max_size=6)),
        max_size=12,
    )
)
def test_corrupted_lines_do_not_raise(lines: list[tuple[str, int, str]]) -> None:
    files = {"paste.txt": "\n".join(line[:at] + junk + line[at + len(junk) :] for line, at, junk in lines)}
    if files["paste.txt"].strip():
        run_detectors(DETECTORS, files)
