"""Talos is not given a config that would overwrite data on a machine's disks."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from meshlab.live.talos.disks import BlockDevice, Partition
from meshlab.provision.plan.machine_settings import (
    DiskSettings,
)
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.systems.talos.disks import guard_data_disks, guard_disks, list_formattable_disks

SIZE = 480 * 10**9
SETTINGS = DiskSettings(hostname="worker-1", install_disk="/dev/sda")


@pytest.mark.parametrize(
    ("approved", "is_refused"), [("", True), ("worker-1:sda:OTHER", True), ("worker-1:sda:S4X9", False)]
)
def test_an_occupied_install_disk_needs_consent_that_names_it(approved, is_refused):
    disk = BlockDevice("/dev/sda", SIZE, serial="S4X9", signature="xfs")
    context = SimpleNamespace(journal=SimpleNamespace(approved_wipes=lambda: {approved}))
    with pytest.raises(StepFailed, match="wipe worker-1:sda:S4X9") if is_refused else nullcontext():
        guard_disks(context, SETTINGS, [disk])


@pytest.mark.parametrize(("partition_table", "is_refused"), [("", True), ("gpt", False)])
def test_no_volume_is_created_over_partitions_that_talos_does_not_recognize(partition_table, is_refused):
    disk = BlockDevice("/dev/sdb", SIZE, signature=partition_table, partitions=(Partition("backup", 0, 0),))
    with pytest.raises(StepFailed, match="sdb") if is_refused else nullcontext():
        guard_data_disks(
            SimpleNamespace(formattable_disks={}), replace(SETTINGS, patched_volumes=("u-media",)), [disk]
        )


def test_talos_formats_only_the_blank_disks_that_the_approval_names():
    settings = replace(SETTINGS, patched_volumes=("u-media",))
    install, blank, added = (BlockDevice(f"/dev/sd{name}", SIZE, serial=name, signature="") for name in "abc")
    formatted = BlockDevice("/dev/sdd", SIZE, signature="xfs")
    approved = list_formattable_disks(settings, [install, blank, formatted])
    assert approved == (str(blank),)

    context = SimpleNamespace(formattable_disks={"worker-1": approved})
    guard_data_disks(context, settings, [install, blank, formatted])
    with pytest.raises(StepFailed, match="sdc") as caught:
        guard_data_disks(context, settings, [install, blank, added])
    assert caught.value.reaction == "needs-you"
