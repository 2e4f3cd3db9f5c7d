"""Diagnose the state at capture along the graph of objects.

`causes.diagnose_objects` lists what is failing, follows owners and dependencies to the lowest failing objects, and
quotes their own explanations. The fault catalogue only names these faults and supplies advice.
"""
