"""Reads an export folder back."""

import json

STATE = ".garage-lite-export"


def records(folder, kind="object"):
    lines = (folder / STATE / "manifest.jsonl").read_text().splitlines()
    return [record for record in map(json.loads, lines) if record["type"] == kind]


def contents(folder):
    """Return the content of each exported current version by key, as the manifest locates it."""
    return {
        record["key"]: b"" if path.is_dir() else path.read_bytes()
        for record in records(folder)
        if record["status"] == "exported" and record["current"]
        for path in [folder / record["path"]]
    }


def files(folder):
    """Return the content of every file by path, without the export's own state."""
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in folder.rglob("*")
        if path.is_file() and path.relative_to(folder).parts[0] != STATE
    }
