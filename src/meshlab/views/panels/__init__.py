"""Interactive notebook panels built on ipywidgets. Start with the base class in `components.panel`."""

from meshlab.base.environment.extras import require_modules

require_modules("ipywidgets", "anywidget")
