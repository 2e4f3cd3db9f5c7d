"""A three-node cluster shared by the tests of a module that inject no faults."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from fakes.kubelab import KubeLab


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeLab]:
    with KubeLab(tmp_path_factory.mktemp("lab") / "cluster") as cluster:
        cluster.wait_nodes()
        for name in ("n1", "n2", "n3"):
            Path(cluster.folder / name / "var/mnt/data").mkdir(parents=True)
        yield cluster
