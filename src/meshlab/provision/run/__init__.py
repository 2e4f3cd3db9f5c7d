"""Plan execution: the runner process, step attempts, crash recovery and progress reporting.

Start at `start.start_if_new` for the client side and `executor` for the scheduling of steps.
"""
