"""The topology diagram. Start with `drawing`, whose shapes `plot` and the interactive widget both render."""
