"""Upgrade review: plan the steps to target versions and report the vendor changes that affect a design.

Start with `rehearsal.rehearse`. `upgrade_order` orders the steps, and each product's module lists its changes.
"""

from meshlab.review.upgrade.rehearsal import CHANGES, Rehearsal, rehearse

__all__ = ["CHANGES", "Rehearsal", "rehearse"]
