"""Reads the tables in tables/. This module must not import the product.

A table has three kinds of entries. An indented line continues an entry, and `#` begins a comment.

    inherit writer: editor      `writer` may also do everything that `editor` may
    allow: reader vault         who may send the rows below; every other caller must be refused
    GetObject  GET /$bucket/a   a row: its name, its request, and further fields

Two or more spaces separate the fields of a row. The test fills in each `$variable`.

    {...}, [...], <...>         the body; any other body follows the word `body`
    name: value                 a header
    form a=1&b=2                the fields of a form
    needs A B                   the policy actions or token scopes that the request needs
    shows TEXT                  the right is to see this text in the response
    refusal 404                 the status of a refusal, if it is not the usual one
    status 404                  the status of an allowed request, if it is no success
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from string import Template

from tests.support.sigv4 import Reply

_OPTIONS = ("body", "form", "needs", "shows", "refusal", "status")


@dataclass(frozen=True)
class Row:
    name: str
    method: str
    target: str
    allowed: frozenset[str] = frozenset()
    body: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    form: str = ""
    needs: str = ""
    shows: str = ""
    refusal: str = ""
    status: str = ""

    @property
    def operation(self) -> str:
        """The name without the variant that follows its comma."""
        return self.name.partition(",")[0]

    def filled(self, values: Mapping[str, str]) -> Row:
        def filled(text: str) -> str:
            return Template(text).substitute(values) if "$" in text else text

        texts = {name: filled(getattr(self, name)) for name in ("target", "body", "form", "shows")}
        return replace(self, headers={n: filled(v) for n, v in self.headers.items()}, **texts)

    def outcome(self, reply: Reply) -> str:
        """Return "allowed", "refused", or a description of a response that is neither."""
        if self.shows and (self.shows.encode() in reply.body or self.shows in reply.headers):
            return "allowed"
        if (
            str(reply.status) in ("401", "403", *self.refusal.split())
            or b"<Code>AccessDenied</Code>" in reply.body  # an entry of DeleteObjects
            or reply.headers.get("location") == "/login"
        ):
            return "refused"
        if str(reply.status) == self.status or (reply.status < 300 and self.status != "501"):
            return "refused" if self.shows else "allowed"
        return f"{reply.status} {reply.body[:200]!r}"


def read_table(name: str, callers: Mapping[str, object] | list[str]) -> list[Row]:
    """Return the rows of a table, which may name only these callers."""
    text = (Path(__file__).parent / "tables" / f"{name}.txt").read_text()
    entries = re.sub(r"\n +", "  ", re.sub(r"(?m)^#.*\n", "", text)).splitlines()
    inherits, rows, allowed = {}, [], set()
    for entry in filter(None, entries):
        head, _, names = entry.partition(":")
        if head.startswith("inherit "):
            inherits |= dict.fromkeys(head.split()[1:], frozenset(names.split()))
        elif head == "allow":
            allowed = set(names.split()) - {"nobody"}
            while heirs := {heir for heir, of in inherits.items() if of & allowed} - allowed:
                allowed |= heirs
            assert allowed <= set(callers), f"{name} has unknown callers: {allowed - set(callers)}"
        else:
            rows.append(_row(entry, frozenset(allowed)))
    return rows


def _row(entry: str, allowed: frozenset[str]) -> Row:
    fields = re.split(" {2,}", entry)
    if re.match("[A-Z]+ [/$]", entry):  # A row without a name is named by its request.
        fields.insert(0, fields[0])
    name, request, *rest = fields
    options, headers, body = {}, {}, ""
    for each in rest:
        word, _, value = each.partition(" ")
        if word in _OPTIONS:
            options[word] = value
        elif each[0] in '{["<':
            body += each
        else:
            assert word.endswith(":"), entry
            headers[word[:-1]] = value
    return Row(name, *request.split(), allowed, headers=headers, **{"body": body} | options)


async def check_rows(
    rows: list[Row],
    caller: str,
    send: Callable[[Row], Awaitable[Reply]],
    values: Mapping[str, str],
) -> None:
    """Send the rows in their order, and report every outcome that differs from the table."""
    wrong = []
    for row in (each.filled(values) for each in rows):
        expected = "allowed" if caller in row.allowed else "refused"
        if (found := row.outcome(await send(row))) != expected:
            label = (
                f"{row.name} {row.body[:80]!r} {row.shows}" if row.body or row.shows else row.name
            )
            wrong.append(f"{label}: must be {expected} for {caller}, but is {found}")
    assert not wrong, "\n".join(["", *wrong])
