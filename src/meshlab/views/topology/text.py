"""Text measurement for the diagram, without loading a font."""


def estimate_width(text: str, points: float) -> float:
    """Return a slight overestimate of the width of a text in DejaVu Sans, in inches."""
    narrow = sum(char in "iljtfr.,:;|!'()[] " for char in text)
    wide = sum(char.isupper() or char in "mwMW%" for char in text)
    return (0.62 * (len(text) - narrow - wide) + 0.38 * narrow + 0.78 * wide) * points / 72


def truncate(text: str, width: float, points: float) -> str:
    """Shorten a text to `width` inches with an ellipsis. Return nothing if too little of it would remain."""
    if estimate_width(text, points) <= width:
        return text
    while text and estimate_width(f"{text}…", points) > width:
        text = text[:-1]
    return f"{text}…" if len(text) > 3 else ""


def truncate_name(name: str, width: float, points: float) -> str:
    """Shorten a name in the middle, because machine names usually differ at the end."""
    half = len(name) // 2
    shortened = name
    while half > 1 and estimate_width(shortened, points) > width:
        half -= 1
        shortened = f"{name[:half]}…{name[-half:]}"
    return shortened
