"""Designs that were drawn for people: what boxes, frames, labels and the words around them mean."""
