"""Shared parts of the wizard's pages: the step indicator, the back link, and the check that a step
is available.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from html import escape

from aiohttp import web

from garage_lite.core.text.message import coded
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.state.context import Handler, RequestContext
from garage_lite.web.console.state.page import document, see_other
from garage_lite.web.console.state.wizard_state import FIRST_WITH_NODE, PAGES, PROGRESS_PAGE


def step_indicator(ctx: RequestContext, number: int) -> str:
    """Return the markup of the step indicator."""
    steps = 1 + len(ctx.progress.pages)
    marks = "".join(
        f"<li{' class=done' if n < number else ' aria-current=step' if n == number else ''}></li>"
        for n in range(1, steps + 1)
    )
    caption = ctx.t("setup.step", number=number, all=steps)
    return (
        f'<div class="stack tight"><ol class="steps" aria-hidden="true">{marks}</ol>'
        f'<p class="soft small-text">{escape(caption)}</p></div>'
    )


def step_page(
    ctx: RequestContext, page: str, body: str, *, status: int = 200, scripts: Sequence[str] = ()
) -> web.Response:
    """Render one of PAGES with its title, and a link to the previous page if that can still be
    changed."""
    number = PAGES.index(page)
    if 0 < number < FIRST_WITH_NODE:
        label = escape(ctx.t("setup.back"))
        body += f'<p><a href="/setup/{PAGES[number - 1]}">{label}</a></p>'
    title = ctx.t(f"{page}.title")
    above = step_indicator(ctx, ctx.progress.pages.index(page) + 2)
    back = f"/setup/{page}"
    return document(ctx, title, body, status=status, scripts=scripts, above=above, back=back)


def step(page: str) -> Callable[[Handler], Handler]:
    """Decorate a handler so that it runs only while its page is available. Otherwise the user is
    redirected to the current step."""

    def decorate(handler: Handler) -> Handler:
        async def guarded(ctx: RequestContext) -> web.StreamResponse:
            progress, machine = ctx.console.progress, ctx.console.machine
            if progress is None or machine is None:
                raise AdminError(
                    "NoSuchEndpoint",
                    coded("wizard.configured", "This box was set up with a configuration file."),
                )
            if machine.restorer.progress is not None:
                return see_other(PROGRESS_PAGE)
            if machine.failure or not progress.may_show(page):
                return see_other("/" if machine.failure else progress.page())
            return await handler(ctx)

        return guarded

    return decorate
