"""The read-only checks that run before a bring-up. Start with `checklist`; `preflight` uses it to gate a run."""
