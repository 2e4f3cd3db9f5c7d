"""The read-only checklist that runs before a bring-up."""
