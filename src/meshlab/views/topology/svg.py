"""Convert a drawing to JSON that describes SVG elements. Text is never parsed as markup."""

from typing import Any

from meshlab.views import style
from meshlab.views.topology.shapes import Box, Drawing, Grid, Label, Line, Rectangle, Shape, VoterMarker

_PIXELS_PER_INCH = 100
_PIXELS_PER_POINT = _PIXELS_PER_INCH / 72
_DASHES = {"-": "none", "--": "7 4", ":": "1 5"}
_ANCHORS = {"left": "start", "center": "middle", "right": "end"}
_MARKER_RADIUS = 4.5

Element = dict[str, Any]
"""The attributes of an SVG element, with its ``tag`` and optionally its ``text`` or ``hatch``."""


def encode_drawing(drawing: Drawing) -> dict[str, Any]:
    """Return the size, elements and click targets of a drawing, in CSS pixels."""
    return {
        "width": _to_pixels(drawing.width),
        "height": _to_pixels(drawing.height),
        "elements": [_encode_shape(shape) for shape in drawing.shapes],
        "targets": [[target.name, target.primary, *_encode_box(target.box)] for target in drawing.targets],
    }


def _to_pixels(inches: float) -> float:
    return round(inches * _PIXELS_PER_INCH, 1)


def _encode_box(box: Box) -> list[float]:
    return [_to_pixels(value) for value in (box.x, box.y, box.width, box.height)]


def _encode_stroke(colour: str, points: float) -> Element:
    return {"stroke": colour, "stroke-width": round(points * _PIXELS_PER_POINT, 2)}


def _encode_shape(shape: Shape) -> Element:
    match shape:
        case Rectangle():
            return {
                "tag": "rect",
                **dict(zip(("x", "y", "width", "height"), _encode_box(shape.box), strict=True)),
                "rx": _to_pixels(shape.radius),
                "fill": shape.fill,
                "hatch": shape.hatch,
                "stroke-dasharray": "5 4" if shape.dashed else "none",
                **_encode_stroke(shape.edge, shape.line_width),
            }
        case Grid():
            size = _to_pixels(shape.size)
            path = "".join(
                f"M{_to_pixels(x)} {_to_pixels(y)}h{size}v{size}h-{size}z" for x, y in shape.corners
            )
            return {"tag": "path", "d": path, "fill": shape.fill, **_encode_stroke(shape.edge, 0.4)}
        case Line():
            return {
                "tag": "polyline",
                "points": " ".join(f"{_to_pixels(x)},{_to_pixels(y)}" for x, y in shape.points),
                "fill": "none",
                "opacity": shape.alpha,
                "stroke-dasharray": _DASHES[shape.dash],
                "stroke-linecap": "round",
                **_encode_stroke(shape.colour, shape.width),
            }
        case VoterMarker():
            return _encode_marker(shape)
        case Label():
            return {
                "tag": "text",
                "text": shape.text,
                "x": _to_pixels(shape.x),
                "y": _to_pixels(shape.y),
                "fill": shape.colour,
                "font-size": round(shape.points * _PIXELS_PER_POINT, 2),
                "font-weight": "bold" if shape.bold else "normal",
                "text-anchor": _ANCHORS[shape.align],
                **(_encode_stroke(shape.background, 7) if shape.background else {}),
            }


def _encode_marker(marker: VoterMarker) -> Element:
    x = _to_pixels(marker.x)
    y = _to_pixels(marker.y)
    stroke = _encode_stroke(marker.colour, 1.8)
    radius = _MARKER_RADIUS
    if not marker.crossed:
        return {"tag": "circle", "cx": x, "cy": y, "r": radius, "fill": style.BACKGROUND_COLOUR, **stroke}
    size = 2 * radius
    return {
        "tag": "path",
        "d": f"M{x - radius} {y - radius}l{size} {size}m0 -{size}l-{size} {size}",
        **stroke,
    }
