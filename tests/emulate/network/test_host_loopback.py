"""`up` reports missing loopback addresses, as on macOS, before it starts anything."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from meshlab.emulate import host_loopback
from meshlab.model import MeshlabError
from meshlab.model.spec import reference
from support import needs
from support.clock import WAIT_TIMEOUT_S

UNASSIGNED_ADDRESSES = ["192.0.2.11", "192.0.2.12"]  # Reserved for documentation (RFC 5737).

LIKE_MACOS = """
ip link set lo up && ip address delete 127.0.0.1/8 dev lo && ip address add 127.0.0.1/32 dev lo || exit 99
exec "$@"
"""
"""A script that leaves only 127.0.0.1 in a network namespace, as on macOS."""


def test_every_machine_and_pod_needs_an_address() -> None:
    addresses = host_loopback.list_required_addresses(reference())
    assert {"127.20.1.11", "127.40.0.13"} <= set(addresses)
    assert sum(address.startswith("127.244.") for address in addresses) == 6
    assert host_loopback.find_missing_addresses(["127.0.0.1"]) == []


@pytest.mark.parametrize(
    ("system", "command"),
    [
        ("darwin", 'for address in 192.0.2.11 192.0.2.12; do sudo ifconfig lo0 alias "$address"; done'),
        ("linux", 'for address in 192.0.2.11 192.0.2.12; do sudo ip address add "$address/32" dev lo; done'),
    ],
)
def test_missing_addresses_error_includes_fix(system: str, command: str) -> None:
    with pytest.raises(MeshlabError) as caught:
        host_loopback.require_addresses(["127.0.0.1", *UNASSIGNED_ADDRESSES], system)
    assert "lacks 2 of the loopback addresses" in str(caught.value)
    assert command in str(caught.value)
    assert caught.value.exit_code == 2


def test_up_starts_nothing_without_loopback_aliases(tmp_path: Path) -> None:
    if not (shutil.which("unshare") and shutil.which("ip")):
        needs.skip("unshare and ip")
    meshlab = Path(sys.executable).with_name("meshlab")
    result = subprocess.run(
        ["unshare", "-rn", "sh", "-c", LIKE_MACOS, "sh", str(meshlab), "emulate", "up"],
        env={**os.environ, "MESHLAB_STATE": str(tmp_path / "state")},
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )
    if (
        result.returncode in (1, 99)
        and "meshlab" not in result.stderr
        and "this machine" not in result.stderr
    ):
        needs.skip("a network namespace", result.stderr.strip())
    assert result.returncode == 2, result.stderr
    assert "127.20.1.11" in result.stderr and "; do sudo " in result.stderr
    assert "Traceback" not in result.stderr
    assert not (tmp_path / "state" / "embedded").exists()
