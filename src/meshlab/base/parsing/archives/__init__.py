"""Streaming readers for tar, zip and compressed files. Start with `members`, which defines their output."""
