"""Design review: findings with a reason, evidence and a fix."""

from __future__ import annotations

from meshlab.model.review.interface import Finding, Rule, Severity
from meshlab.model.review.table import RULES, review, rule_id

__all__ = ["RULES", "Finding", "Rule", "Severity", "review", "rule_id"]
