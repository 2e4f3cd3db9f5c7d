"""A deterministic API fault injector that tests control."""

from __future__ import annotations

from meshlab.emulate.network.api_faults import CONDITIONAL_FAULT_PROBABILITIES, ApiFault, ApiFaultInjector


class ScriptedFaultInjector(ApiFaultInjector):
    """Injects ``trouble`` into the next applicable call, and the faults in ``always`` into every one."""

    trouble: ApiFault | None = None
    always: frozenset[ApiFault] = frozenset()
    disabled = False

    def draw_fault(self, system: str) -> ApiFault | None:
        if self.trouble in CONDITIONAL_FAULT_PROBABILITIES:
            return None
        trouble, self.trouble = self.trouble, None
        return trouble

    def should_inject(self, system: str, fault: ApiFault) -> bool:
        if fault is self.trouble:
            self.trouble = None
            return True
        return fault in self.always
