"""Lets a new member discover its peers and join their cluster."""
