"""Logs of a kubelet that cannot reach the API server, and of an API server that exits."""

from __future__ import annotations

import json
from pathlib import Path

START_S = 1_777_690_800  # 2026-05-02T03:00:00Z
API_ERROR = 'Get "https://127.0.0.1:7445/apis/coordination.k8s.io/v1/leases/master-1": EOF'
APISERVER_LOG = "master-1/kubernetes-logs/kube-system/kube-apiserver-master-1.log"
FATAL_LINE = (
    "2026-05-02T03:04:01.000000000Z stderr F "
    'E0502 03:04:01.000000 1 run.go:72] "command failed" err="bad policy"'
)


def write_kubelet_log(
    folder: Path, error: str, count: int, interval_s: float, start_s: float = START_S
) -> Path:
    message = {
        "caller": "lease/controller.go:201",
        "msg": "Failed to ensure lease exists, will retry",
        "err": error,
    }
    lines = (
        json.dumps({"ts": 1000 * (start_s + interval_s * number) + 0.5, **message}) for number in range(count)
    )
    path = folder / "master-1/service-logs/kubelet.log"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return folder


def write_api_outage(folder: Path, *, preceding_lines: int = 1) -> Path:
    """Write ten minutes of kubelet errors, and an API server log that ends with `FATAL_LINE`."""
    startup = (
        "2026-05-02T03:04:00.000000000Z stderr F I0502 03:04:00.000000 1 server.go:150] Version: v1.35.0\n"
    )
    path = write_kubelet_log(folder, API_ERROR, 21, 30.0) / APISERVER_LOG
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{startup * preceding_lines}{FATAL_LINE}\n", encoding="utf-8")
    return folder
