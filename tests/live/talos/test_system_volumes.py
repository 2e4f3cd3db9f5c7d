"""The partitions that a reset wipes."""

from __future__ import annotations

from types import SimpleNamespace

from meshlab.live.talos.system_volumes import list_runtime_partitions


def test_dedicated_partitions_are_wiped_but_directories_and_user_volumes_are_not():
    types = {"ETCD": "partition", "CRI": "directory", "LOG": "partition", "u-vault": "partition"}
    volumes = [SimpleNamespace(id=name, data={"type": kind}) for name, kind in types.items()]
    assert list_runtime_partitions(SimpleNamespace(list=lambda _: volumes)) == ("EPHEMERAL", "ETCD", "LOG")
