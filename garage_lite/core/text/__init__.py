"""Reads text as people type, paste and save it, and formats messages. No I/O.

The images carry a copy of this package for the card's settings, so it imports only itself and the
standard library.

    normalize   encodings, invisible characters, typographic punctuation and mail quoting
    documents   TOML and JSON that an editor or a web page has altered
    card        garage-lite.toml on the memory card
    coded       messages with a code and values, for translation
    released    the codes of the messages that older releases store and send
    passwords   which passwords and passphrases are too weak
    plurals     a count with its noun
"""
