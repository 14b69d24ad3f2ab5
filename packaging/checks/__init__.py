"""Checks of built programs, packages and images. Run them with packaging/check.py."""
