"""Server-rendered HTML for the first pages that a user sees, which work without scripts.

Texts are passed as plain text and escaped here. A caller that builds markup itself must use
`escape`.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape

from aiohttp import web

from garage_lite import __version__
from garage_lite.core.errors import GarageLiteError
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.i18n import LANGUAGES, texts, time_text


def document(
    ctx: RequestContext,
    title: str,
    body: str,
    *,
    status: int = 200,
    scripts: Sequence[str] = (),
    above: str = "",
    back: str = "/login",
) -> web.Response:
    """Return a complete page.

    `title` is the heading, `body` the markup below it, and `above` the markup before it. `scripts`
    are names of static files. `back` is the page's own path.
    """
    if "<time " in body:
        scripts = (*scripts, "local-time.js")
    modules = "".join(f'<script type="module" src="/static/{name}"></script>' for name in scripts)
    text = (
        f'<!doctype html><html lang="{ctx.language}"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        '<meta name="color-scheme" content="light dark">'
        '<meta name="theme-color" content="#0a6c5a">'
        f"<title>{escape(title)} – Garage Lite</title>"
        '<link rel="icon" href="/static/icon.svg" type="image/svg+xml">'
        '<link rel="apple-touch-icon" href="/static/icon-180.png">'
        '<link rel="manifest" href="/static/app.webmanifest">'
        '<link rel="stylesheet" href="/static/style.css">'
        f'<link rel="stylesheet" href="/static/setup.css">{modules}</head>'
        '<body><div class="page narrow stack wide"><header class="spread"><span class="brand">'
        '<img src="/static/icon.svg" alt="" width="28" height="28">Garage Lite</span>'
        f"{_languages(ctx, back)}</header>"
        f'<main class="stack wide">{above}<h1>{escape(title)}</h1>{body}</main>'
        f'<footer class="soft small-text">Garage Lite {__version__}</footer></div></body></html>'
    )
    return web.Response(status=status, text=text, content_type="text/html")


def _languages(ctx: RequestContext, back: str) -> str:
    """Return the buttons that switch the page to another language."""
    options = "".join(
        f'<button class="button quiet small" name="language" value="{code}" lang="{code}"'
        f' aria-pressed="{str(code == ctx.language).lower()}">{escape(name)}</button>'
        for code, name in LANGUAGES.items()
    )
    return (
        f'<form method="post" action="/language" class="row languages"'
        f' aria-label="{escape(ctx.t("language.label"))}">'
        f'<input type="hidden" name="back" value="{escape(back)}">{options}</form>'
    )


def text_with_time(
    ctx: RequestContext, key: str, unix_ms: int, *, with_seconds: bool = False, **values: object
) -> str:
    """Return the markup of a text whose `{when}` the browser shows in its own time zone."""
    when = time_text(ctx.language, unix_ms, with_seconds=with_seconds)
    seconds = " data-seconds" * with_seconds
    text = escape(ctx.t(key, when=when, **values))
    return text.replace(when, f'<time data-ms="{unix_ms}"{seconds}>{when}</time>', 1)


def see_other(path: str) -> web.Response:
    """Return a 303 redirect, which the browser follows with GET."""
    return web.Response(status=303, headers={"Location": path})


def error_page(ctx: RequestContext, status: int, message: str) -> web.Response:
    back = f'<p><a href="/">{escape(ctx.t("error.back"))}</a></p>'
    body = notice(ctx.message(message), "bad") + back
    return document(ctx, ctx.t("error.title"), body, status=status)


def disk_error_text(ctx: RequestContext, refused: Refused) -> str:
    """Return the error message for the user who chose the disk."""
    key = f"disk.refused_{refused.code}"
    return ctx.t(key if key in texts(ctx.language) else "disk.failed", why=refused.message)


def not_saved_text(ctx: RequestContext, error: GarageLiteError | OSError) -> str:
    """Return the error message for a change to the node's configuration that failed."""
    why = error.message if isinstance(error, GarageLiteError) else str(error)
    return ctx.t("machine.not_saved", why=why)


def notice(message: str, tone: str = "", attributes: str = "") -> str:
    """Return a highlighted message. Screen readers announce it immediately if `tone` is "bad"."""
    role = ' role="alert"' if tone == "bad" else ""
    return f'<div class="notice {tone}"{role}><p{attributes}>{escape(message)}</p></div>'


def pause_notice(ctx: RequestContext, seconds: int) -> str:
    """Return the notice that the user must wait before the next attempt. A script counts the time
    down."""
    text = ctx.t("login.wait", n=-(-seconds // 60))
    return notice(text, "bad", f' data-wait="{seconds}"')


def field(
    name: str, label: str, attributes: str = "", *, hint: str = "", wrong: str = "", id: str = ""
) -> str:
    """Return a labelled input. `attributes` is markup; the other arguments are plain text.

    `id` is needed only if the page has several inputs with this name.
    """
    id = id or name
    text, described = "", []
    if hint:
        text += f'<p class="hint" id="{id}-hint">{escape(hint)}</p>'
        described.append(f"{id}-hint")
    if wrong:
        text += f'<p class="error" role="alert" id="{id}-error">{escape(wrong)}</p>'
        described.append(f"{id}-error")
        attributes += ' aria-invalid="true" autofocus'
    if described:
        attributes += f' aria-describedby="{" ".join(described)}"'
    return (
        f'<div class="field"><label for="{id}">{escape(label)}</label>'
        f'<div class="with-button"><input id="{id}" name="{name}" {attributes}></div>'
        f"{text}</div>"
    )


def checkbox(name: str, label: str, value: str = "yes", *, checked: bool = False) -> str:
    return (
        f'<label class="check"><input type="checkbox" name="{name}" value="{escape(value)}"'
        f"{' checked' if checked else ''}><span>{escape(label)}</span></label>"
    )


def button(label: str, kind: str = "primary") -> str:
    return f'<button class="button {kind}">{escape(label)}</button>'
