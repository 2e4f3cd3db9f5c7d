"""Record each case on a new copy of the store, after the previous copy, all events and system logs are gone.

| File | Contents |
|---|---|
| `case.json` | The true cause, the right answer, and the outcomes of users' requests before and during the fault |
| `before.zip` | A snapshot of the healthy cluster |
| `during/` | What `triage --from-cluster` reads at the end of the fault |
| `reference.txt` | Pods, warnings and all of the store's logs, to explain a miss. Triage does not read it |
"""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import meshlab
from campaign.recording import STABLE_S, capture_evidence
from campaign.scoring import is_serving
from campaign.store.application import Store
from campaign.store.faults import CASES
from campaign.store.images import download_images
from campaign.store.probe import Probe
from support.clock import until
from support.real_cluster.bootstrap import start_cluster
from support.real_cluster.cluster import RealCluster

HOLD_S = 35
WINDOW_S = 15
"""The requests in this last part of the hold decide whether users see an outage."""


def record_store(output: Path) -> Iterator[Path]:
    """Start a cluster, record the cases that `output` lacks, and yield the folder of each."""
    images = download_images()
    with start_cluster() as cluster:
        cluster.kubectl("taint", "node", "cp-1", "node-role.kubernetes.io/control-plane:NoSchedule")
        for name, image in images.items():
            cluster.load_image(image, name)
        for number, kind in enumerate(CASES, 1):
            folder = output / f"store-{number:02}-{kind}"
            if not (folder / "case.json").exists():
                record_case(Store(cluster, f"store{number}"), kind, folder)
                yield folder


def record_case(store: Store, kind: str, folder: Path) -> None:
    case = CASES[kind]
    shutil.rmtree(folder, ignore_errors=True)  # an interrupted recording
    folder.mkdir(parents=True)
    with store.cleanup:
        try:
            store.install()
            requests = _observe(store, kind, folder)
        finally:
            options = ("--selector=app", "--prefix", "--timestamps", "--tail=-1", "--ignore-errors")
            logs = store.cluster.kubectl("-n", store.namespace, "logs", *options, check=False)
            (folder / "reference.txt").write_text(f"{store.cluster.describe()}\n{logs}")
    document = {key: getattr(case, key) for key in ("component", "alternatives", "reason")}
    document |= {"kind": kind, "truth": case.inject.__doc__, "scenario": None, "requests": requests}
    (folder / "case.json").write_text(json.dumps(document, indent=1))


def _observe(store: Store, kind: str, folder: Path) -> dict[str, dict]:
    probe = Probe(store.find_address())
    with probe.run():
        stable_at = time.monotonic() + STABLE_S
        _clear_residue(store.cluster)
        meshlab.connect(store.cluster.kubeconfig).snapshot().save(folder / "before.zip")
        until(
            lambda: time.monotonic() > stable_at and is_serving(probe.count_statuses(STABLE_S)),
            "a healthy store",
            pause_s=0.5,
        )
        before = probe.count_statuses(STABLE_S)
        CASES[kind].inject(store)
        time.sleep(HOLD_S)
        during = probe.count_statuses(WINDOW_S)
        capture_evidence(store.cluster, folder / "during")
    return {"before": before, "during": during}


def _clear_residue(cluster: RealCluster) -> None:
    until(
        lambda: not any("deletionTimestamp" in item["metadata"] for item in cluster.get("namespaces,pv")),
        "the removal of the previous store",
        pause_s=1,
    )
    for namespace in {event["metadata"]["namespace"] for event in cluster.get("events", "-A")}:
        cluster.kubectl("delete", f"--raw=/api/v1/namespaces/{namespace}/events")
    for log in cluster.folder.glob("*/var/log/pods/kube-system_*/*/*.log"):
        log.write_bytes(b"")  # CoreDNS logs the failed lookups of earlier faults.
