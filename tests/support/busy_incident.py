"""A long incident with a busy chat, many alerts and a statement that says too much for two pages."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import yaml

START = datetime(2026, 12, 14, 21, 0, tzinfo=UTC)
CAUSE = "A pipeline gave both replicas a wrong flag."
CHAT = (
    "<@U04ABCDE1> has joined the channel",
    "<!here> errors 0 -&gt; 22 % :fire::fire: see <https://grafana.example.org/d/1|the dashboard>",
    "<@U04ABCDE1> is anyone looking?",
    "on it :+1: `kubectl get pods` shows <b>nothing</b> &amp; no restarts",
)
"""The first messages, five minutes apart from 21:20."""


def write_busy_incident(folder: Path, repeats: int = 1) -> Path:
    """Write the evidence: 22 % of the requests fail from 21:10 for four hours. `repeats` lengthens the texts."""
    (folder / "slack").mkdir(parents=True)
    rows = ["Time,rpc_requests,rpc_errors"]
    rows += [f"{_format(minute)},1000,{220 * (10 < minute <= 250)}" for minute in range(300)]
    (folder / "requests.csv").write_text("\n".join(rows) + "\n")
    alerts = [
        {
            "status": "resolved",
            "labels": {"alertname": f"Alert{number}", "severity": "critical"},
            "startsAt": _format(17 + 5 * number),
            "endsAt": _format(252),
        }
        for number in range(30)
    ]
    (folder / "alerts.json").write_text(json.dumps({"version": "4", "alerts": alerts}, indent=2))
    texts = [*CHAT, *(f"Update {number}: still checking :eyes:" for number in range(45))]
    messages = [
        {
            "type": "message",
            "user": "U04ABCDE2",
            "ts": f"{START.timestamp() + 1200 + 300 * n:.6f}",
            "text": text,
        }
        for n, text in enumerate(texts)
    ]
    (folder / "slack" / "2026-12-14.json").write_text(json.dumps(messages, indent=2))
    more = " Nobody had expected this, and it took several teams a while to agree on it." * (repeats - 1)
    statement = {
        "period": ["2026-12-14 22:00", "2026-12-15 02:59"],
        "timezone": "Europe/Berlin",
        "requests": {"ethereum": {"total": "rpc_requests", "failed": "rpc_errors", "kind": "rate"}},
        "cause": CAUSE + 4 * more,
        **{key: f"Our {key}.{4 * more}" for key in ("trigger", "resolution", "impact")},
        "lessons": [f"Lesson {number}.{more}" for number in range(2 * repeats)],
        "actions": [{"text": f"Action {n}.{more}", "owner": f"Team {n}"} for n in range(2 * repeats)],
    }
    if repeats > 1:
        statement["timeline"] = [f"Update {number}:" for number in range(40)]
    (folder / "statement.yaml").write_text(yaml.safe_dump(statement))
    return folder


def _format(minute: int) -> str:
    return f"{START + timedelta(minutes=minute):%Y-%m-%dT%H:%M:%SZ}"
