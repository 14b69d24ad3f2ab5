"""Formatting of the English texts that users read.

plurals     a count with its noun
"""
