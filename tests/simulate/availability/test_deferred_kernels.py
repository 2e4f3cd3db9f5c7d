"""Small fault trees are solved without compiling, and give the same bits as the compiled kernels."""

import numpy as np
import pytest

import meshlab
from meshlab.simulate import deferred_kernels
from meshlab.simulate.availability.diagrams import bdd_kernels, zdd_kernels
from meshlab.simulate.deferred_kernels import DeferredKernel, PythonBudget

pytestmark = pytest.mark.long


def test_interpreted_and_compiled_kernels_agree(monkeypatch):
    results = []
    for prefers_kernel in (False, True):
        monkeypatch.setattr(PythonBudget, "prefers_kernel", lambda _, answer=prefers_kernel: answer)
        services = meshlab.reference().availability("etcd").services.values()
        results.append([(result.unavailability, result.cut_sets, result.importance) for result in services])
    assert results[0] == results[1]


@pytest.mark.parametrize("limit", ["MAX_INTERPRETED_CELLS", "MAX_INTERPRETED_S"])
def test_kernel_is_compiled_only_beyond_a_limit(limit, monkeypatch, tmp_path):
    monkeypatch.setattr(deferred_kernels, "get_cache_dir", lambda _: tmp_path)

    def is_compiled_by_a_call():
        rehash = DeferredKernel(bdd_kernels.rehash.__wrapped__)
        table = np.zeros(8, np.int32)
        rehash(table, *np.ones((3, 2), np.int32), 1, 2)
        assert table.sum() == 1
        return bool(rehash.kernel.signatures)

    assert not is_compiled_by_a_call()
    monkeypatch.setattr(deferred_kernels, limit, 0)
    assert is_compiled_by_a_call()


def test_cached_kernel_is_used_at_once():
    arguments = (*np.zeros((3, 2), np.int32), np.ones(1), np.ones(2))
    zdd_kernels.sweep_max_product.kernel(*arguments)
    sweep = DeferredKernel(zdd_kernels.sweep_max_product.__wrapped__)
    sweep(*arguments)
    assert sweep.kernel.signatures
