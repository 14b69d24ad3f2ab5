"""Checks of the project as a whole: the structure of the code, its wording and its documents."""
