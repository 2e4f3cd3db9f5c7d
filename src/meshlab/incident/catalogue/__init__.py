"""The fault catalogue: what each fault is called, what follows from it and how to fix it."""
