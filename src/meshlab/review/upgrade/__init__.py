"""Upgrade review: plan the steps to target versions and report the vendor changes that affect a design.

Start with `rehearsal.rehearse`. `upgrade_order` orders the steps, and `table` lists the known changes.
"""

from meshlab.review.upgrade.rehearsal import Rehearsal, rehearse
from meshlab.review.upgrade.table import CHANGES

__all__ = ["CHANGES", "Rehearsal", "rehearse"]
