"""Fake servers, clusters and evidence that tests build on. Each module provides one fake."""
