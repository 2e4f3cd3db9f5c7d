"""Rank the causes of a recording by simulating each candidate fault. Start with `explain`.

A "series" is the state of one probed component over time. Its "kind" decides which states the observer can
distinguish, and a "sign" is the index of such a state; 0 is healthy. A "symptom" is a run of another sign. ``[E]``
marks an estimated number.
"""
