"""The values that a message names, so that tests do not depend on its wording."""

import re


def extract_values(message):
    """Return the words with a digit in them, in order: counts, versions, addresses and node names."""
    return [word for word in re.findall(r"\w(?:[\w./-]*\w)?", str(message)) if re.search(r"\d", word)]


def extract_absent_values(probe):
    """Return the values in the reason of a probe, which must have found nothing."""
    from meshlab.provision.plan.outcome import Absent

    assert isinstance(probe, Absent) and not probe.hint, probe
    return extract_values(probe.reason)
