"""The operator's corrections to a diagnosis: confirmed, written and rejected causes, their evidence, and actions.

Start with `model`. `editing` creates edits, `storage` saves them in the incident folder, and `applying` turns a
diagnosis into the edited one. The stored diagnosis itself is never changed.
"""
