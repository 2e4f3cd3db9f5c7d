"""Fuzz test: the detectors finish without raising on etcd, Vault and Talos records with wrong field types."""

from __future__ import annotations

import json
from typing import Any

from detector_harness import run_detectors
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.incident.detect.table import DETECTORS

ID = "5be1f0c2a7d94c31"
ETCD = {"level": "warn", "ts": "2026-05-02T03:04:05Z", "local-member-id": ID}
VAULT = {"@level": "error", "@timestamp": "2026-05-02T03:04:05Z", "@module": "storage.raft"}
STATUS = {
    "namespace": "kubespan",
    "type": "KubeSpanPeerStatuses.kubespan.talos.dev",
    "id": "k",
    "created": "2026-05-02T03:04:05Z",
}
ITEMS: tuple[dict[str, Any], ...] = (
    ETCD | {"msg": f"{ID} became leader at term 7", "term": 7},
    ETCD | {"msg": f"{ID} lost leader {ID} at term 7"},
    ETCD | {"msg": "slow fdatasync", "took": "2s"},
    ETCD | {"msg": "failed to send out heartbeat on time", "exceeded-duration": "2s", "to": ID},
    ETCD
    | {
        "msg": "added member",
        "added-peer-id": ID,
        "added-peer-peer-urls": ["https://a:1"],
        "added-peer-is-learner": True,
    },
    ETCD | {"msg": "alarm raised", "alarm": "NOSPACE", "from": ID},
    ETCD | {"msg": "lost TCP streaming connection with remote peer", "remote-peer-id": ID},
    ETCD
    | {"msg": "request cluster ID mismatch", "remote-peer-cluster-id": "a", "local-member-cluster-id": "b"},
    ETCD | {"msg": "prober found high clock drift", "remote-peer-id": ID, "clock-drift": "2s"},
    VAULT
    | {
        "@message": "peer has newer term, stopping replication",
        "peer": {"Suffrage": 0, "ID": "a", "Address": "a:1"},
    },
    VAULT | {"@message": "failed to heartbeat to", "peer": "a:1", "error": "dial tcp a:1: i/o timeout"},
    VAULT
    | {"@message": "updating configuration", "command": "RemoveServer", "server-id": "a", "servers": "[]"},
    {
        "node": "a",
        "metadata": STATUS,
        "spec": {"label": "b", "state": "down", "receiveBytes": 0, "lastHandshakeTime": "x"},
    },
    {
        "msg": '[talos] victim processes {"controller": "runtime.OOMController", "processes": ["a"]}',
        "facility": "user",
        "priority": "warning",
        "talos-time": "2026-05-02T03:04:05Z",
    },
    {"members": [{"ID": 7, "name": "a", "peerURLs": ["https://a:1"], "isLearner": True}], "header": {}},
)
JUNK = st.sampled_from((None, True, 7, -1.5, "", "x", [], [None], {}, {"": [1]}, "9" * 30))


@st.composite
def corrupted_records(draw: st.DrawFn) -> dict[str, Any]:
    """Draw a record with up to two values replaced by junk."""
    item = dict(draw(st.sampled_from(ITEMS)))
    for key in draw(st.lists(st.sampled_from(sorted(item)), max_size=2)):
        item[key] = draw(JUNK)
    return item


@settings(max_examples=40, deadline=None)
@given(st.lists(corrupted_records(), min_size=1, max_size=12))
def test_wrong_field_types_do_not_raise(items: list[dict[str, Any]]) -> None:
    run_detectors(DETECTORS, {"etcd-master-1.log": "".join(json.dumps(item) + "\n" for item in items)})
