"""A standalone HTML page for exploring a design's fault tolerance, capacity and cost. Start with `page`."""

from __future__ import annotations

from meshlab.views.design_page.page import site_page

__all__ = ["site_page"]
