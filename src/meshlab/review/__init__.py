"""Design review: findings with a reason, evidence and a fix."""

from __future__ import annotations

import sys
from importlib import import_module
from types import ModuleType

from meshlab.review.interface import Finding, Rule, Severity
from meshlab.review.table import RULES, review, rule_id

__all__ = ["RULES", "Finding", "Rule", "Severity", "review", "rule_id"]


class _CallablePackage(ModuleType):
    """Keeps ``meshlab.review(cluster)`` working: importing this package replaces that attribute of `meshlab`."""

    __call__ = staticmethod(review)
    __wrapped__ = staticmethod(review)

    def __reduce__(self) -> tuple[object, tuple[str]]:
        return import_module, (self.__name__,)


sys.modules[__name__].__class__ = _CallablePackage
