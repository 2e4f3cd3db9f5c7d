"""Secrets masked in a stream of bytes, byte for byte."""
