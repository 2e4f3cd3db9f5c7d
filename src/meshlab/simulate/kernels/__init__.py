"""Support for numba kernels, which operate on plain arrays.

Import kernel modules lazily, because they import numba. The first call compiles a kernel, which takes seconds;
later processes load it from disk.
"""
