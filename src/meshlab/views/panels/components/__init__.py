"""Widgets and utilities shared by the panels. Start with `panel`, which defines their base class."""
