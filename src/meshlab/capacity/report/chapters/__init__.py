"""The sections of a capacity plan. Each module builds its sections from `Answers` and cites their `Sources`.

A basis names the method and the sources behind a number. `numbered` attaches one to each number in a text.
"""
