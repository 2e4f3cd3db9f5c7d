"""Every fault in the catalogue is diagnosed from some evidence, or can only be stated."""

from __future__ import annotations

from pathlib import Path

import pytest
from detector_harness import build_evidence

from meshlab.emulate.faults.log_templates import list_injectable_logs
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import get_fault_definition
from meshlab.incident.detect.table import detect_findings
from meshlab.live import yaml_text

EXAMPLES = yaml_text.load(Path(__file__).with_name("named.yaml").read_text(encoding="utf-8"))
FROM_PROBES = {"talos-away", "kubelet-away", "disk-lost", "learner-stuck", "removed-alive"}
FROM_PROBES |= {"machine-lost", "machine-restarted"}
"""Diagnosed from probe responses; see test_recordings.py and tests/incident/collect/observe."""
FROM_DETECTORS = {
    *(
        "chain-stands",
        "cut-apart",
        "deleted",
        "members-differ",
        "mesh-down",
        "mesh-pair-down",
        "mtu",
        "nospace",
    ),
    *("one-way-path", "provider-away", "sealed", "vaults-ended"),
}
"""Diagnosed from parsed records, and tested in tests/incident/detect."""
ONLY_STATED = {"machine-hangs", "members-ended", "place-lost", "process-lost", "slow-path", "slow-way"}
"""No evidence shows these. The operator can name them as the cause, and the emulator can inject them."""
FROM_SERIES = {"resource-use-grows", "service-degrades", "progress-stops", "activity-changes"}
"""Diagnosed by comparison with the past, and tested in tests/incident/test_shifts.py."""
FROM_STATES = {"chain-lags", "chain-no-peers", "chain-client-missing", "chain-down", "chain-halted"}
"""Diagnosed from the replicas' states; see tests/incident/test_replica_triage.py and test_lagging_nodes.py."""
FROM_METRICS = {"target-down", "volume-nearly-full"}
"""Diagnosed from the values of known metrics, and tested in tests/incident/test_known_metrics.py."""
FROM_CAPTURE = {"replicas-unavailable", *(name for name, fault in FAULTS.items() if fault.group == "objects")}
"""Diagnosed from the state at capture; see tests/incident/graph and tests/incident/test_state_at_capture.py."""


def test_every_fault_is_detectable() -> None:
    """The logs that the emulator injects are tested in tests/emulate/faults."""
    without_signature = {name for name, fault in FAULTS.items() if not fault.signatures}
    assert (
        without_signature
        - ONLY_STATED
        - FROM_DETECTORS
        - FROM_PROBES
        - FROM_CAPTURE
        - FROM_SERIES
        - FROM_STATES
        - FROM_METRICS
        - list_injectable_logs().keys()
        - EXAMPLES.keys()
        == set()
    )


@pytest.mark.parametrize("fault_id", EXAMPLES)
def test_example_logs_show_their_fault(fault_id: str) -> None:
    parsed = build_evidence(EXAMPLES[fault_id])
    assert FAULTS[fault_id] in map(get_fault_definition, detect_findings(parsed))
