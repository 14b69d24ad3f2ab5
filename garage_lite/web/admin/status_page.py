"""The read-only status page of a node, visible to anyone who can reach the admin port.

The page is one server-rendered HTML document with no scripts and no external resources. It shows
the node's health and no secrets: no keys, bucket names or tokens.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from hashlib import sha256
from html import escape
from typing import Final

from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.notices import NoticeKind
from garage_lite.core.workers.runtime.runner import WorkerState, WorkerStatus
from garage_lite.units import format_size
from garage_lite.web.admin.handlers.cluster import health
from garage_lite.web.admin.handlers.durability import zone_warning_text, zone_warnings
from garage_lite.web.admin.handlers.statistics import stored_totals
from garage_lite.web.admin.health.messages import notice_text, sentence_of
from garage_lite.web.admin.health.reports import cluster_state
from garage_lite.web.admin.protocol.context import AdminContext, DiskSpace

STYLE: Final = """
:root{color-scheme:light dark;--ink:#1c1c1e;--soft:#5b5b62;--line:#d9d9de;--page:#fbfbfc;
--good:#1b6e3c;--link:#0b57a4;--warn:#8a5200;--bad:#a3141c}
@media (prefers-color-scheme:dark){:root{--ink:#ececef;--soft:#a5a5ae;--line:#3a3a40;--page:#161618;
--good:#6fcf97;--link:#8ab8f0;--warn:#f0b35a;--bad:#ff8a8a}}
*{box-sizing:border-box}
body{margin:0 auto;max-width:48rem;padding:1.5rem 1rem 3rem;background:var(--page);color:var(--ink);
font:16px/1.5 system-ui,sans-serif;overflow-wrap:anywhere}
h1{font-size:1.25rem;margin:0}
h2{font-size:1rem;margin:2rem 0 .25rem}
.health{font-size:1.25rem;margin:.25rem 0 0}
.good{color:var(--good)}.warn{color:var(--warn)}.bad{color:var(--bad)}
ul{margin:.5rem 0 0;padding-left:1.2rem}
dl,table{margin:0;width:100%}
dl>div{display:flex;flex-wrap:wrap;gap:0 1rem;padding:.4rem 0;border-bottom:1px solid var(--line)}
dt{flex:0 0 9rem;color:var(--soft)}
dd{flex:1 1 13rem;margin:0}
a{color:var(--link)}
code{font-size:.9em}
table{border-collapse:collapse}
th{font-weight:400;color:var(--soft);white-space:nowrap}
th,td{text-align:left;vertical-align:top;padding:.4rem .75rem .4rem 0;
border-bottom:1px solid var(--line)}
"""

_DIGEST: Final = base64.b64encode(sha256(STYLE.encode()).digest()).decode()
CONTENT_SECURITY_POLICY: Final = (
    f"default-src 'none'; style-src 'sha256-{_DIGEST}'; base-uri 'none'; form-action 'none';"
    " frame-ancestors 'none'"
)
_STATES: Final = {
    WorkerState.BUSY: "working",
    WorkerState.THROTTLED: "working (throttled)",
    WorkerState.IDLE: "waiting for work",
    WorkerState.DONE: "done",
}


async def status_page(context: AdminContext) -> str:
    """Render the complete HTML document."""
    facts = context.facts
    tone, sentence, remarks = await health_summary(context)
    listed = "".join(f"<li>{escape(remark)}</li>" for remark in remarks)
    workers = "".join(_worker_row(status) for status in context.background.runner.status())
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        f"<title>{escape(sentence)} – {escape(facts.hostname)}</title>"
        f"<style>{STYLE}</style></head><body><header><h1>Garage Lite</h1>"
        f'<p class="health {tone}" role="status">{escape(sentence)}</p>'
        f"{f'<ul>{listed}</ul>' if listed else ''}</header><main>"
        f"<h2>Node</h2>{_list(_node_rows(context))}"
        f"<h2>Stored</h2>{_list(await _stored_rows(context))}"
        "<h2>Background work</h2><table><thead><tr><th>Worker</th><th>State</th><th>Errors</th>"
        f"</tr></thead><tbody>{workers}</tbody></table></main>"
        '<footer><p><a href="/manual/">Manual</a></p></footer></body></html>'
    )


async def health_summary(context: AdminContext) -> tuple[str, str, Sequence[str]]:
    """Return the node's health: "good", "warn" or "bad", a one-sentence summary, and the problems
    that need attention. Anyone may load the page, so it sends no request to other nodes."""
    state = await cluster_state(context, ask_peers=False)
    remarks = [
        sentence_of(HealthEvent(since_ms, Transition.BEGUN, problem), "en")
        for problem, since_ms in state.problems
    ]
    if not context.layout.ready:
        return (
            "warn",
            "This node has no role yet, so it stores nothing.",
            [
                *remarks,
                "To give it one, run garage-lite layout assign, then garage-lite layout apply.",
            ],
        )
    remarks += map(zone_warning_text, zone_warnings(context.layout.history.current))
    faults = (NoticeKind.ALARM, NoticeKind.COMPACTION_STOPPED)
    needs_attention = bool(remarks) or any(notice.kind in faults for notice in state.notices)
    remarks += [notice_text(notice.kind.value, notice.names) for notice in state.notices]
    status = health(context).status
    if status == "unavailable":
        return "bad", "This node can't serve requests.", remarks
    if status == "degraded":
        return "warn", "This node is working, but some storage nodes are not responding.", remarks
    if needs_attention:
        return "warn", "This node is running, but something needs your attention.", remarks
    if remarks:
        return "warn", "This node is running, with checks or copies still to finish.", remarks
    return "good", "This node is working well.", remarks


def _node_rows(context: AdminContext) -> list[tuple[str, str]]:
    facts = context.facts
    role = context.layout.history.current.roles.get(facts.node)
    rows = [
        ("Name", escape(facts.hostname)),
        ("Node id", f"<code>{facts.node.hex()}</code>"),
        ("Version", escape(facts.version)),
        ("Region", escape(facts.region)),
    ]
    if role is not None:
        capacity = "none: a gateway" if role.capacity is None else format_size(role.capacity)
        rows.append(("Zone", escape(role.zone)))
        rows.append(("Capacity", capacity))
    rows.append(("Layout version", str(context.layout.history.current.number)))
    return rows


async def _stored_rows(context: AdminContext) -> list[tuple[str, str]]:
    rows = [("Buckets", str(len(context.catalog.buckets())))]
    totals = await stored_totals(context)
    if totals is not None:
        rows.append(("Objects", f"{totals.objects} ({format_size(totals.total_bytes)})"))
    if (limit := context.blocks.files.space.limit) is not None:
        rows.append(("Storage limit", format_size(limit)))
    rows.append(("Data disks", _space_text(context.within_limit(context.data_space()))))
    rows.append(("Metadata disk", _space_text(context.within_limit(context.try_metadata_space()))))
    rows.append(("Resync queue", str(context.background.resync.length)))
    return rows


def _space_text(space: DiskSpace | None) -> str:
    if space is None:
        return "not responding"
    return f"{format_size(space.available)} free of {format_size(space.total)}"


def _list(rows: Sequence[tuple[str, str]]) -> str:
    """Render a definition list. The values must already be HTML."""
    items = "".join(f"<div><dt>{name}</dt><dd>{value}</dd></div>" for name, value in rows)
    return f"<dl>{items}</dl>"


def _worker_row(status: WorkerStatus) -> str:
    state = _STATES[status.state]
    if status.progress.progress is not None:
        state += f", {status.progress.progress}"
    if status.progress.freeform:
        state += f" ({'; '.join(status.progress.freeform)})"
    errors = str(status.errors)
    if status.consecutive_errors and status.last_error:
        errors += f": {status.last_error}"
    return (
        f"<tr><td>{escape(status.name)}</td><td>{escape(state)}</td><td>{escape(errors)}</td></tr>"
    )
