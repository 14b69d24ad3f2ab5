"""The read-only status page of a node, visible to anyone who can reach the admin port.

The page is one server-rendered HTML document with no scripts and no external resources. It shows
the node's health and no secrets: no keys, bucket names or tokens.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from functools import partial
from hashlib import sha256
from html import escape
from typing import Final

from garage_lite.context.node import DiskSpace, NodeContext
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.notices import NoticeKind
from garage_lite.core.workers.runtime.runner import WorkerStatus
from garage_lite.web.admin.handlers.cluster import health
from garage_lite.web.admin.handlers.durability import zone_warning_text, zone_warnings
from garage_lite.web.admin.handlers.event_messages import notice_text, sentence_of
from garage_lite.web.admin.handlers.health_reports import cluster_state
from garage_lite.web.admin.handlers.statistics import stored_totals
from garage_lite.web.i18n import size_text, translate
from garage_lite.web.server_messages import translate_message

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
dt{flex:0 0 13rem;color:var(--soft)}
dd{flex:1 1 13rem;margin:0}
a{color:var(--link)}
code{font-size:.9em}
table{border-collapse:collapse;table-layout:fixed}
th{font-weight:400;color:var(--soft);white-space:nowrap}
th:first-child{width:42%}th:last-child{width:18%;padding-right:0}
th,td{text-align:left;vertical-align:top;padding:.4rem .75rem .4rem 0;
border-bottom:1px solid var(--line)}
@media (max-width:30rem){table{font-size:.8125rem}}
"""

_DIGEST: Final = base64.b64encode(sha256(STYLE.encode()).digest()).decode()
CONTENT_SECURITY_POLICY: Final = (
    f"default-src 'none'; style-src 'sha256-{_DIGEST}'; base-uri 'none'; form-action 'none';"
    " frame-ancestors 'none'"
)


async def status_page(context: NodeContext, language: str) -> str:
    """Render the complete HTML document."""
    tone, sentence, remarks = await health_summary(context, language)
    listed = "".join(f"<li>{escape(remark)}</li>" for remark in remarks)
    columns = "".join(f"<th>{_label(language, key)}</th>" for key in ("worker", "state", "errors"))
    workers = "".join(_worker_row(each, language) for each in context.workers.runner.status())
    return (
        f'<!doctype html><html lang="{language}"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        f"<title>{escape(sentence)} – {escape(context.facts.hostname)}</title>"
        f"<style>{STYLE}</style></head><body><header><h1>Garage Lite</h1>"
        f'<p class="health {tone}" role="status">{escape(sentence)}</p>'
        f"{f'<ul>{listed}</ul>' if listed else ''}</header><main>"
        f"{_section(language, 'node', _node_rows(context, language))}"
        f"{_section(language, 'stored', await _stored_rows(context, language))}"
        f"<h2>{_label(language, 'work')}</h2><table><thead><tr>{columns}</tr></thead>"
        f"<tbody>{workers}</tbody></table></main>"
        f'<footer><p><a href="/manual/">{_label(language, "manual")}</a></p></footer></body></html>'
    )


async def health_summary(
    context: NodeContext, language: str = "en"
) -> tuple[str, str, Sequence[str]]:
    """Return the node's health: "good", "warn" or "bad", a one-sentence summary, and the problems
    that need attention. Anyone may load the page, so it sends no request to other nodes."""
    t = partial(translate, language)
    state = await cluster_state(context, ask_peers=False)
    remarks = [
        sentence_of(HealthEvent(since_ms, Transition.BEGUN, problem), language)
        for problem, since_ms in state.problems
        if not problem.kind.is_private
    ]
    if not context.layout.ready:
        return "warn", t("status.no_role"), [*remarks, t("status.no_role_hint")]
    warnings = zone_warnings(context.layout.history.current)
    remarks += [zone_warning_text(warning, language) for warning in warnings]
    faults = (NoticeKind.ALARM, NoticeKind.COMPACTION_STOPPED)
    needs_attention = bool(remarks) or any(notice.kind in faults for notice in state.notices)
    remarks += [
        notice_text(notice.kind.value, notice.names, language, notice.megabytes)
        for notice in state.notices
    ]
    status = health(context).status
    if status == "unavailable":
        return "bad", t("status.unavailable"), remarks
    if status == "degraded":
        return "warn", t("status.degraded"), remarks
    if needs_attention:
        return "warn", t("status.attention"), remarks
    if remarks:
        return "warn", t("status.pending"), remarks
    return "good", t("status.good"), remarks


def _label(language: str, key: str, **values: object) -> str:
    """Return one of the page's texts as HTML."""
    return escape(translate(language, f"status.{key}", **values))


def _node_rows(context: NodeContext, language: str) -> dict[str, str]:
    facts = context.facts
    role = context.layout.history.current.roles.get(facts.node)
    rows = {
        "name": escape(facts.hostname),
        "id": f"<code>{facts.node.hex()}</code>",
        "version": escape(facts.version),
        "region": escape(facts.region),
    }
    if role is not None:
        size = role.capacity
        rows["zone"] = escape(role.zone)
        rows["capacity"] = (
            _label(language, "gateway") if size is None else size_text(language, size)
        )
    rows["layout"] = str(context.layout.history.current.number)
    return rows


async def _stored_rows(context: NodeContext, language: str) -> dict[str, str]:
    rows = {"buckets": str(len(context.catalog.buckets()))}
    totals = await stored_totals(context)
    rows["objects"] = f"{totals.objects} ({size_text(language, totals.total_bytes)})"
    if (limit := context.blocks.files.space.limit) is not None:
        rows["limit"] = size_text(language, limit)
    for name, space in zip(("data_disks", "metadata_disk"), await context.spaces(), strict=True):
        rows[name] = _space_text(context.within_limit(space), language)
    rows["resync_queue"] = str(context.workers.resync.length)
    return rows


def _space_text(space: DiskSpace | None, language: str) -> str:
    if space is None:
        return _label(language, "not_responding")
    free, total = size_text(language, space.available), size_text(language, space.total)
    return _label(language, "free", free=free, total=total)


def _section(language: str, title: str, rows: Mapping[str, str]) -> str:
    """Render a definition list. `rows` maps the keys of labels to values that are already HTML."""
    items = "".join(
        f"<div><dt>{_label(language, key)}</dt><dd>{value}</dd></div>"
        for key, value in rows.items()
    )
    return f"<h2>{_label(language, title)}</h2><dl>{items}</dl>"


def _worker_row(status: WorkerStatus, language: str) -> str:
    message = partial(translate_message, language)
    state = translate(language, f"status.state_{status.state.name.lower()}")
    if status.progress.progress is not None:
        state += f", {message(status.progress.progress)}"
    if status.progress.freeform:
        state += f" ({' · '.join(map(message, status.progress.freeform))})"
    errors = str(status.errors)
    if status.consecutive_errors and status.last_error:
        errors = translate(language, "status.failing", count=errors, why=status.last_error)
    cells = "".join(f"<td>{escape(text)}</td>" for text in (message(status.name), state, errors))
    return f"<tr>{cells}</tr>"
