"""Reads stored records with the code of the previous release.

The arguments are that release's tree, and the folder with its own records.py. The input maps the
name of each record to its stored forms in hex, as JSON. For each form, the output has the values
that the release has read, and what it would store again.
"""

import dataclasses
import enum
import json
import sys


def plain(value):
    """Return a record as JSON, whatever its stored form is."""
    if dataclasses.is_dataclass(value):
        return {each.name: plain(getattr(value, each.name)) for each in dataclasses.fields(value)}
    if hasattr(value, "_fields"):
        return plain(value._asdict())
    if isinstance(value, dict):
        return {key: plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple | frozenset):
        return [plain(each) for each in value]
    if isinstance(value, enum.Enum):
        return value.value
    return value.hex() if isinstance(value, bytes) else value


def _read_all(asked):
    sys.path[:0] = sys.argv[1:]
    from records import RECORDS

    assert sys.modules["garage_lite"].__file__.startswith(sys.argv[1])

    def read(name, content):
        try:
            record = RECORDS[name].read(bytes.fromhex(content))
        except ValueError as error:
            return {"read": repr(error)}
        return {"read": plain(record), "written": RECORDS[name].write(record).hex()}

    return {name: [read(name, each) for each in asked[name]] for name in RECORDS if name in asked}


if __name__ == "__main__":
    json.dump(_read_all(json.load(sys.stdin)), sys.stdout)
