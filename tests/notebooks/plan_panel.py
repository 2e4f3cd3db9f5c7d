"""Operate the plan panel of an open notebook through the browser."""

from __future__ import annotations

import re
from typing import Any

from notebook_lab import wait_until

from support.clock import WAIT_TIMEOUT_S

SMALLEST_TEXT_PT = 6.5


class PlanPanel:
    """The last plan panel on a page. Methods that run steps return the next step's id, or "" when done."""

    def __init__(self, page: Any) -> None:
        self.page = page
        self.node = page.locator(".meshlab-bringup-panel").last

    def status(self) -> str:
        # This is polled, and a locator would walk the whole page in search of shadow roots each time.
        last = "[...document.querySelectorAll('.meshlab-bringup-panel .meshlab-status')].at(-1)?.textContent"
        return str(self.page.evaluate(last) or self.node.locator(".meshlab-status").text_content())

    def destination(self) -> str:
        return str(self.node.locator(".meshlab-target", has_not_text="checking").text_content())

    def row(self, step: str) -> Any:
        return self.node.locator(f'[data-step="{step}"]')

    def button(self, name: str) -> Any:
        return self.node.get_by_role("button", name=name, exact=True)

    def select(self, step: str) -> None:
        self.row(step).click()
        self.node.locator(".meshlab-preview code").get_by_text(step, exact=True).wait_for()

    def approve_and_step(self) -> str:
        self.node.get_by_label("Approval").fill(self.node.locator(".meshlab-words code").text_content())
        self.node.get_by_text("Ready to run").wait_for()
        return self.press("Next step")

    def approve_by_keyboard(self) -> str:
        """Type the phrase, tab to Run all and press it."""
        self.node.get_by_label("Approval").focus()
        self.page.keyboard.type(self.node.locator(".meshlab-words code").text_content())
        self.node.get_by_text("Ready to run").wait_for()
        for key in ("Tab", "Tab", "Tab", "Enter"):
            self.page.keyboard.press(key)
        return self._wait_for_stop(-1)

    def run_to(self, step: str) -> str:
        self.select(step)
        return self.press("Run to here")

    def press(self, name: str) -> str:
        before = self.count_completed()
        self.button(name).click()
        return self._wait_for_stop(before)

    def run_and_pause(self) -> str:
        before = self.count_completed()
        self.button("Run all").click()
        wait_until(lambda: self.count_completed() > before, WAIT_TIMEOUT_S, "a step", self.status)
        self.button("Pause").click()
        return self._wait_for_stop(before)

    def count_completed(self, status: str = "") -> int:
        match = re.search(r"(\d+) of \d+ steps", status or self.status())
        return int(match[1]) if match else 0

    def _wait_for_stop(self, before: int) -> str:
        def stopped() -> bool:
            status = self.status()
            assert not status.startswith(("Failed", "Blocked", "Refused", "Verification")), status
            return self.count_completed(status) > before and status.startswith(("Paused", "Done"))

        wait_until(stopped, 2 * WAIT_TIMEOUT_S, "the next stop", self.status)
        if self.status().startswith("Done"):
            return ""
        return str(self.node.locator('[aria-selected="true"]:has(.waiting)').get_attribute("data-step"))

    def layout_problems(self) -> list[str]:
        """Return the layout problems that prevent viewing the controls and diagram together."""
        self.node.locator(".meshlab-stage > svg text").first.wait_for()
        self.node.evaluate("node => node.scrollIntoView({block: 'start'})")
        checks: dict[str, bool] = self.node.evaluate(
            """(node, points) => {
                const image = node.querySelector(".meshlab-stage > svg");
                const [diagram, controls, view] = [
                    image, node.querySelector(".meshlab-controls"), node.closest(".jp-WindowedPanel-outer")
                ].map(part => part.getBoundingClientRect());
                const inside = box => box.top >= view.top && box.bottom <= view.bottom && box.right <= view.right;
                const pixels = points * image.getScreenCTM().a * 100 / 72;
                return {
                    "the diagram is cut off": inside(diagram),
                    "the controls are cut off": inside(controls),
                    "the diagram is not beside the controls": diagram.left >= controls.right,
                    [`the smallest text is ${pixels} px`]: pixels >= 8.5,
                };
            }""",
            SMALLEST_TEXT_PT,
        )
        return [problem for problem, fine in checks.items() if not fine]
