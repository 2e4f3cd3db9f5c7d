"""Plan execution: the runner process, step attempts, crash recovery and progress reporting.

Start at `attach.start_or_attach` for the client side and `executor` for the scheduling of steps.
"""
