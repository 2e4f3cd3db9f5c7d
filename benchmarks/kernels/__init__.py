"""Compiled kernels that only the benchmarks use."""
