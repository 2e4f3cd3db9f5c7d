"""All lines of an incident on one clock, to look at closely: a part of its page, with a script of its own."""
