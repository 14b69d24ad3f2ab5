"""The shortened histories of seeds that once found a fault."""

from __future__ import annotations

from typing import Final

KEPT: Final = {
    "a rename replaces a restored copy": (
        "write ann a; mark T; write phone a; rename bob a b; undo phone T; mark U;"
        " rename laptop b a; undo laptop U"
    ),
    "a save follows a rename onto another file": (
        "write bob a; write bob b; rename laptop a c; write desktop c; mark T; rename ann b c;"
        " save laptop c vim; go_back / T"
    ),
    "a new file has the former name of a saved one": (
        "write ann a.txt; mark T; save laptop a.txt office; rename ann a.txt b.txt;"
        " write bob a.txt; go_back / T"
    ),
    "only the safety copy is left": (
        "write bob a.txt; mark T; save desktop a.txt emacs; delete bob a.txt; go_back / T"
    ),
    "another device replaces the safety copy": (
        "write bob a.txt; mark T; save desktop a.txt emacs; save laptop a.txt emacs; undo desktop T"
    ),
    "only a backup has a file that was damaged twice": (
        "write bob a; mark T; attack laptop write a; mark U; attack phone write a; undo laptop T;"
        " back_up; wait 2900000; undo phone U backup"
    ),
    "a file is moved in and then saved": (
        "write bob work/a; mark T; rename bob work/a shared/a; save desktop shared/a vim;"
        " go_back shared/ T"
    ),
    "an added file joins another": (
        "write ann b; mark T; write laptop b; write laptop a; write laptop a; rename ann a b;"
        " undo laptop T"
    ),
    "a restored copy has the name of another file": (
        "write ann a; write ann b; mark T; rename laptop a b; mark U; write phone b; undo phone U;"
        " go_back / T"
    ),
    "a file from another folder wants the name of a restored one": (
        "write ann work/a; write ann shared/a; mark T; mark U; rename ann shared/a work/a;"
        " write phone work/a; go_back / U; go_back work/ T"
    ),
    "two files swap folders before a backup": (
        "write ann private/a; write ann shared/a; mark T; rename bob private/a shared/b;"
        " write bob shared/b; rename ann shared/a private/a; back_up; go_back shared/ T backup"
    ),
    "the owner deletes scrambled copies": (
        "write ann a; write ann b; write ann c; write ann d; attack phone copy-delete a b c d;"
        " delete ann a.locked b.locked c.locked d.locked; undo_alert phone; undo_alert ann"
    ),
    "a file has come back twice": (
        "write ann a; mark T; write phone a; undo phone T; rename ann a b; mark U; write phone b;"
        " rename ann b c; undo phone U; undo phone T"
    ),
}
