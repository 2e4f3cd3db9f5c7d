"""The result of a step keeps its stored keys, whichever class reads it."""

import pytest

from meshlab.provision.plan.outcome import Result
from meshlab.provision.systems.results import ReadinessResult, SnapshotResult


@pytest.mark.parametrize("result_type", [Result, ReadinessResult, SnapshotResult])
@pytest.mark.parametrize(
    "stored",
    [
        {"id": "i-1", "public_ip": None, "request_id": ""},
        {"holds": False, "said": "1 of 2 checks passed", "skipped": []},
        {"baseline": {}, "copy": "etcd-1", "kept": "talosconfig", "unchecked": "denied"},
    ],
)
def test_a_stored_result_loses_nothing(result_type, stored):
    assert Result.from_stored(stored).read_as(result_type).to_stored() == stored


def test_fields_are_stored_under_their_released_keys():
    result = SnapshotResult(name="etcd-1", message="saved", passed=True, details={"bytes": 7})
    assert result.to_stored() == {"copy": "etcd-1", "said": "saved", "holds": True, "bytes": 7}
