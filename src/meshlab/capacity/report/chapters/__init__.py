"""The sections of a capacity plan. Each module builds its sections from `Answers` and cites their `Sources`."""
