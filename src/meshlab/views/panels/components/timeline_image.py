"""A timeline image with an HTML cursor that moves without redrawing the plot."""

from matplotlib.figure import Figure

from meshlab.views.images import render_svg_image


class TimelineImage:
    """A rendered timeline and the mapping from time to position. `figure` must have a single axes, in seconds."""

    def __init__(self, figure: Figure, alt_text: str) -> None:
        self.markup = render_svg_image(figure, alt_text)  # rendering finalises the layout
        (axes,) = figure.axes
        box = axes.get_position()  # the plot area, in fractions of the image size
        self.left = box.x0
        self.width = box.width
        self.top = 1 - box.y1
        self.height = box.height
        self.start, self.end = axes.get_xlim()

    def locate_time(self, time: float) -> float | None:
        """Return the position of `time` as a fraction of the image width, or None if it is out of range."""
        if not self.start <= time <= self.end:
            return None
        return float(self.left + self.width * (time - self.start) / (self.end - self.start))

    def html(self, time: float) -> str:
        """Return the image with the cursor at `time`."""
        wrapper_style = "position:relative;display:inline-block;max-width:100%;line-height:0"
        return f'<div style="{wrapper_style}">{self.markup}{self.render_cursor(time)}</div>'

    def render_cursor(self, time: float) -> str:
        """Return the cursor's HTML. It is hidden if `time` is out of range."""
        fraction = self.locate_time(time)
        position = "display:none" if fraction is None else f"left:{100 * fraction:.3f}%"
        return (
            f'<div class="meshlab-now" style="position:absolute;border-left:2px solid #b00020;'
            f'top:{100 * self.top:.2f}%;height:{100 * self.height:.2f}%;{position}"></div>'
        )
