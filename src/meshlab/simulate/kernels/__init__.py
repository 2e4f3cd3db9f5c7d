"""Numba kernels that operate on plain arrays. Start with `raft_state`, then `raft`.

Import kernel modules lazily, because they import numba. The first call compiles a kernel, which takes seconds;
later processes load it from disk in about a second. `raft_groups.failovers.warm_up_kernel` does this in advance
for the Raft kernel.

Each kernel has a plain Python reference in ``tests/simulate/kernels/`` that must produce bit-identical results.
"""
