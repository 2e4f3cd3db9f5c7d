"""A design as one page that anybody can open: what may fail, how long it lasts, what it costs."""

from __future__ import annotations

from meshlab.views.design_page.page import site_page

__all__ = ["site_page"]
