"""Reads text as people type, paste and save it, and formats messages. No I/O.

The images carry a copy of `card`, `normalize` and `wifi` for the card's settings, and run it with
Debian's Python 3.13. These three import only each other and the standard library.

    normalize     encodings, invisible characters, typographic punctuation and mail quoting
    documents     TOML and JSON that an editor or a web page has altered
    card          garage-lite.toml on the memory card
    wifi          the file of wpa_supplicant, and why it has not joined a network
    message       messages that remember their template, for translation
    passwords     which passwords and passphrases are too weak
    placeholders  texts such as $NAME that were saved in place of a secret
    plurals       a count with its noun
"""
