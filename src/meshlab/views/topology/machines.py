"""Draw the card of a machine, or of a pool with one square for each member."""

import math
from collections import defaultdict

from meshlab.model import Machine, State
from meshlab.views import style
from meshlab.views.topology.badges import BADGE_GAP, BADGE_POINTS, Badge
from meshlab.views.topology.canvas import Canvas, tint
from meshlab.views.topology.layout import COMPACT, NARROW, Sizes
from meshlab.views.topology.pools import Card, describe_hardware
from meshlab.views.topology.shapes import Box, Grid, Rectangle
from meshlab.views.topology.text import truncate, truncate_name

_BADGE_HEIGHT = 0.21
_BADGE_PITCH = _BADGE_HEIGHT + 0.05
_LEFT_MARGIN = 0.14
_MAX_GRID_PITCH = 0.17


def measure_card_height(card: Card, badge_row_count: int, sizes: Sizes) -> float:
    """Return the height of a card in inches."""
    grid_height = _measure_grid(card, sizes)[2] if card.is_pool else 0.0
    return sizes.card_header + grid_height + badge_row_count * _BADGE_PITCH + 0.06


def _measure_grid(card: Card, sizes: Sizes) -> tuple[float, int, float]:
    """Return the pitch, column count and height of a pool's squares."""
    # The squares shrink so that a pool of eight times the size is only twice as tall.
    pitch = min(_MAX_GRID_PITCH, 0.45 / math.cbrt(len(card.machines)))
    columns = int((sizes.card_width - _LEFT_MARGIN - 0.06) / pitch)
    return pitch, columns, math.ceil(len(card.machines) / columns) * pitch + 0.06


def draw_card(canvas: Canvas, card: Card, badge_rows: list[list[Badge]]) -> None:
    """Draw a card with its header and badges. A pool's outline shows the worst state of its members."""
    box = canvas.layout.cards[card.name]
    sizes = canvas.layout.sizes
    states = [canvas.states.get(machine.name) for machine in card.machines]
    worst_state = max(filter(None, states), key=lambda state: state.severity, default=None)
    common_state = worst_state if len(set(states)) == 1 else None
    colour = style.get_state_style(worst_state).colour
    fill = style.BACKGROUND_COLOUR if common_state in (None, State.UP) else tint(colour, 0.25)
    fill = canvas.get_fill(card.name, fill)
    if worst_state is None or worst_state.serving:
        canvas.add(Rectangle(box, fill, style.MUTED_COLOUR, 0.9, z=3))
    else:
        canvas.add(Rectangle(box, fill, colour, 1.8, z=3))
    if common_state is not None:
        canvas.add_state_strip(Box(box.x + 0.015, box.y + 0.05, 0.085, box.height - 0.10), common_state, 3.5)
    badges_y = box.y + sizes.card_header - 0.01
    if card.is_pool:
        _draw_pool_header(canvas, card, box)
        badges_y += _draw_members(canvas, card, box.x + _LEFT_MARGIN, badges_y)
        canvas.add_target(card.name, Box(box.x, box.y, box.width, sizes.card_header - 0.04))
        canvas.add_target(card.name, box, primary=False)
    else:
        _draw_machine_header(canvas, card.machines[0], box, None if worst_state is State.UP else worst_state)
        canvas.add_target(card.name, box)
    _draw_badges(canvas, badge_rows, box.x + _LEFT_MARGIN, badges_y)


def _draw_machine_header(canvas: Canvas, machine: Machine, box: Box, state: State | None) -> None:
    left = box.x + _LEFT_MARGIN
    width = box.width - 0.2
    if canvas.layout.sizes is COMPACT:
        canvas.add_text(left, box.y + 0.16, truncate_name(machine.name, width, 9.5), 8.5, bold=True)
        chip_left = canvas.add_chip(box.right - 0.07, box.y + 0.35, machine.name, state)
        _draw_detail(
            canvas, left, box.y + 0.36, describe_hardware(machine) or machine.address, chip_left - left
        )
        return
    chip_left = canvas.add_chip(box.right - 0.07, box.y + 0.16, machine.name, state)
    canvas.add_text(
        left, box.y + 0.16, truncate_name(machine.name, chip_left - left - 0.05, 10), 8.5, bold=True
    )
    if canvas.layout.compact:
        return
    address = " · ".join(filter(None, [machine.address, "behind NAT" if machine.nat else ""]))
    _draw_detail(canvas, left, box.y + 0.36, describe_hardware(machine), width)
    _draw_detail(canvas, left, box.y + 0.52, address, width)


def _draw_pool_header(canvas: Canvas, card: Card, box: Box) -> None:
    left = box.x + _LEFT_MARGIN
    canvas.add_text(left, box.y + 0.16, card.title, 8.5, bold=True)
    if canvas.layout.sizes is not NARROW:
        _draw_detail(canvas, left, box.y + 0.36, card.hardware, box.width - 0.2)
    if not canvas.layout.compact:
        names = f"{card.machines[0].name} … {card.machines[-1].name}"
        _draw_detail(canvas, left, box.y + 0.52, names, box.width - 0.2)


def _draw_detail(canvas: Canvas, x: float, y: float, text: str, width: float) -> None:
    canvas.add_text(x, y, truncate(text, width, 7), 7, colour=style.MUTED_COLOUR)


def _draw_members(canvas: Canvas, card: Card, left: float, top: float) -> float:
    """Draw a square in the colour of each member's state or value, and return the height used."""
    pitch, columns, height = _measure_grid(card, canvas.layout.sizes)
    size = 0.8 * pitch
    margin = (pitch - size) / 2
    corners_by_colour = defaultdict(list)
    for index, machine in enumerate(card.machines):
        row, column = divmod(index, columns)
        x = left + column * pitch
        y = top + row * pitch
        state_colour = style.get_state_style(canvas.states.get(machine.name)).colour
        corners_by_colour[canvas.get_fill(machine.name, state_colour)].append((x, y))
        canvas.add_target(machine.name, Box(x - margin, y - margin, pitch, pitch))
    for colour, corners in corners_by_colour.items():
        canvas.add(Grid(tuple(corners), size, colour, style.MUTED_COLOUR))
    return height


def _draw_badges(canvas: Canvas, rows: list[list[Badge]], left: float, y: float) -> None:
    for row in rows:
        x = left
        for badge in row:
            box = Box(x, y, badge.width, _BADGE_HEIGHT)
            canvas.add(
                Rectangle(box, badge.fill, style.TEXT_COLOUR, 0.6 if badge.outlined else 0.0, 0.05, z=4)
            )
            middle_y = y + _BADGE_HEIGHT / 2
            canvas.add_text(
                box.middle, middle_y, badge.text, BADGE_POINTS, colour=badge.text_colour, align="center"
            )
            if badge.target:
                canvas.add_target(badge.target, box, primary=False)
            x += badge.width + BADGE_GAP
        y += _BADGE_PITCH
