"""Last step: offer the first thing to do, show the settings for applications, and test them
against the real S3 port."""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.home_network import Reach
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.model.lifecycle import KEPT_DAYS
from garage_lite.outgoing.client import REQUEST_SECONDS, direct_route, new_session
from garage_lite.outgoing.failures import FAILURES, describe_failure
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.handlers.addresses import public_s3_url
from garage_lite.web.admin.handlers.durability import (
    durability_json,
    durability_text,
    zone_warning_text,
    zone_warnings,
)
from garage_lite.web.admin.handlers.health_reports import cluster_state
from garage_lite.web.console.handlers.endpoints import bucket_access, s3_endpoints
from garage_lite.web.console.handlers.snippets import (
    BucketAccess,
    Snippet,
    snippets,
)
from garage_lite.web.console.handlers.unused_disks import backup_page, has_disk_for_backup
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.page import button, document, notice, see_other
from garage_lite.web.console.state.wizard_state import WizardEvent, WizardState
from garage_lite.web.console.wizard.bucket import make_default
from garage_lite.web.console.wizard.steps import step, step_page
from garage_lite.web.console.wizard.storage import disk_notices
from garage_lite.web.s3.auth.signer import Signer
lazy from garage_lite.web.console.wizard import old_disk

_APPLICATION_BY_PURPOSE: Final = {
    "backups": "restic",
    "nextcloud": "nextcloud",
    "mastodon": "mastodon",
    "matrix": "synapse",
    "peertube": "peertube",
}
"""The application whose snippet is expanded, by the bucket's purpose."""
OBJECT_KEY: Final = "garage-lite-test.txt"
CONTENT: Final = b"If you can read this, it works.\n"


@step("connect")
async def test(ctx: RequestContext) -> web.StreamResponse:
    if not ctx.progress.drafts.get("key"):
        return see_other(ctx.progress.page())
    region, now_s = ctx.node.admin.facts.region, ctx.console.clock.now_us() // 1_000_000
    host = f"127.0.0.1:{ctx.machine.s3_port}"
    bucket, is_vault = ctx.progress.drafts["bucket"], bool(ctx.progress.drafts.get("vault"))
    versions: list[str] = []
    error = await run_smoke_test(host, bucket, _key(ctx), region, now_s, versions)
    if not is_vault:  # The key can't remove the test's file from the bin.
        for version in versions:
            target = ctx.node.admin.catalog.resolve(bucket)
            await ctx.node.s3.objects.delete(target, OBJECT_KEY.encode(), version)
    if error:
        text = notice(ctx.t("connect.failed", why=error), "bad")
    else:
        text = notice(ctx.t("connect.works"), "good", ' role="status"')
    return await _page(ctx, text, worked=not error)


@step("connect")
async def finish(ctx: RequestContext) -> web.StreamResponse:
    """End the setup. With the field `next`, provide a first bucket and open the named page."""
    if chosen := (await ctx.form()).get("next", ""):
        await make_default(ctx)
    address = (await _first_pages(ctx)).get(chosen, "/setup/done")
    await ctx.progress.advance(WizardEvent.FINISHED)
    return see_other(address)


async def _first_pages(ctx: RequestContext) -> dict[str, str]:
    named = ctx.node.admin.catalog.buckets_named(ctx.progress.drafts.get("bucket", ""))
    return {
        "backup": await backup_page(ctx),
        "files": f"/#/buckets/{named[0].id.hex()}/files" if named else "/#/buckets",
        "device": "/#/keys?connect=1",
        "people": "/#/accounts",
    }


async def _first_actions(ctx: RequestContext, *, is_main: bool = True, options: str = "") -> str:
    """Return the form that ends the setup. Its main button sets up a backup if a disk is there for
    it, and otherwise opens the files. `options` is HTML to put under "More options"."""
    t = ctx.t

    def action(name: str, style: str = "") -> str:
        label = escape(t(f"setup.next_{name}"))
        return f'<button name="next" value="{name}" class="button {style}">{label}</button>'

    style = "primary" if is_main else ""
    others = ["device", "people", "done"]
    if await has_disk_for_backup(ctx):
        intro = f"<p>{escape(t('setup.next_backup_hint'))}</p>"
        main = action("backup", style) + action("files", "quiet")
    else:
        intro, main = "", action("files", style)
        others.insert(0, "backup")
    return (
        '<form class="stack" method="post" action="/setup/finish">'
        f'{intro}<p class="row">{main}</p>'
        f'<details><summary>{escape(t("more.options"))}</summary><div class="stack">{options}'
        f'<p class="row">{"".join(map(action, others))}</p></div></details></form>'
    )


def _key(ctx: RequestContext) -> AccessKey:
    """Return the access key that the wizard created. Raises NoSuchAccessKey."""
    return existing_key(ctx.node.admin, ctx.progress.drafts["key"])


async def _page(ctx: RequestContext, result: str = "", worked: bool = False) -> web.Response:
    if not ctx.progress.drafts.get("key"):
        body = "" if "cluster" in ctx.progress.pages else disk_notices(ctx)
        body += f"<p>{escape(ctx.t('setup.bin', days=KEPT_DAYS))}</p>"
        options = ""
        if "bucket" not in ctx.progress.drafts:
            options = f'<p><a href="/setup/bucket">{escape(ctx.t("setup.options"))}</a></p>'
        return step_page(ctx, "connect", body + await _first_actions(ctx, options=options))
    url, reach = (await s3_endpoints(ctx))[0]
    t, access = ctx.t, bucket_access(ctx, url, _key(ctx), ctx.progress.drafts["bucket"])
    opened = _APPLICATION_BY_PURPOSE.get(ctx.progress.drafts.get("purpose", ""), "aws")
    texts = "".join(_snippet(ctx, each, each.name == opened) for each in snippets(access))
    test_button = button(t("connect.test"), "" if worked else "primary")
    application = (
        f'<section class="card stack" aria-label="{escape(t("connect.access"))}">'
        f"<h2>{escape(t('connect.access'))}</h2><p>{escape(t('connect.intro'))}</p>"
        f"{_facts(ctx, access, reach)}{_deletion_hint(ctx)}"
        f'<form method="post" action="/setup/test">{test_button}</form>{result}</section>'
        f'<section class="card stack"><h2>{escape(t("connect.paste"))}</h2>{texts}</section>'
    )
    body = application + await _first_actions(ctx, is_main=worked)
    return step_page(ctx, "connect", body, scripts=("connect.js",))


def _facts(ctx: RequestContext, access: BucketAccess, reach: Reach) -> str:
    items = "".join(
        f'<dt>{escape(ctx.t(f"connect.{name}"))}</dt><dd class="secret">'
        f"<code data-copy{' data-hide' if name == 'secret' else ''}>{escape(value)}</code></dd>"
        for name, value in access.facts.items()
    )
    hint = escape(f"{ctx.t(f'key.reach_{reach}')} {ctx.t('connect.again')}")
    where = f"<code>{escape(access.endpoint)}</code>"
    return f'<dl class="facts app-values">{items}</dl><p class="hint">{where} {hint}</p>'


def _deletion_hint(ctx: RequestContext) -> str:
    """Say whether the key can empty the bin, if the bucket has one."""
    for bucket in ctx.node.admin.catalog.buckets_named(ctx.progress.drafts["bucket"]):
        held = bucket.permissions_of(_key(ctx).id)
        if bucket.versioning.value == Versioning.ENABLED and held:
            text = "setup.key_deletes" if Permission.WRITE in held else "setup.key_keeps"
            return f'<p class="hint">{escape(ctx.t(text))}</p>'
    return ""


def _snippet(ctx: RequestContext, snippet: Snippet, opened: bool) -> str:
    more = "".join(f'<p class="hint">{escape(hint)}</p>' for hint in snippet.hints(ctx.t))
    if snippet.page:
        text = escape(ctx.t("connect.more"))
        more += f'<p><a href="/manual/{snippet.page}" target="_blank">{text}</a></p>'
    return (
        f'<details name="application"{" open" if opened else ""}><summary>{escape(snippet.title)}'
        f'</summary><pre tabindex="0" data-copy>{escape(snippet.text)}</pre>{more}</details>'
    )


async def done(ctx: RequestContext) -> web.StreamResponse:
    """Show the final page, which lists the recommended next steps."""
    progress = ctx.console.progress
    if progress is None or progress.state is not WizardState.DONE:
        return see_other("/")
    if progress.drafts.get("continued"):
        return await old_disk.done_page(ctx)
    t, admin = ctx.t, ctx.node.admin
    state = await cluster_state(admin, ask_peers=True)
    current = admin.layout.history.current
    found = durability_json(admin, current)
    has_one_copy = found["copies"] <= 1
    promise = durability_text(ctx.language, found)
    if not has_one_copy and (state.notices or state.problems):
        promise = f"{promise} {t('survives.pending')}"
    warnings = [zone_warning_text(each, ctx.language) for each in zone_warnings(current)]
    is_empty = "restored" in ctx.request.query and has_one_copy
    if is_empty:
        warnings.insert(0, t("done.restored_empty"))
    steps = ["backup", *["second"] * (found["places"] <= 1), "alerts"]
    public_url = public_s3_url(admin)
    internet = (
        f'<p><a href="/#/settings/domain">{escape(t("domain.next_step"))}</a></p>'
        if public_url is None
        else f"<p>{escape(t('domain.next_step_done', url=public_url))}</p>"
    )
    reasons = {name: t(f"done.{name}_why") for name in steps}
    if "second" in reasons and has_one_copy:
        reasons["second"] += f" {t('network.two_nodes')}"
    todo = "".join(
        f"<li><strong>{escape(t(f'done.{name}'))}</strong> {escape(reason)}</li>"
        for name, reason in reasons.items()
    )
    if not admin.layout.single_node:
        link = f'<a href="/#/advanced/kit">{escape(t("done.kit"))}</a>'
        todo += f"<li><strong>{link}</strong> {escape(t('done.kit_why'))}</li>"
    label = escape(t("backup.guide"))
    manual = f'<p><a href="/manual/guide/keep-safe" target="_blank">{label}</a></p>'
    body = (
        f"{''.join(notice(text, 'warn') for text in warnings)}{notice(promise)}"
        f'<section class="card stack"><h2>{escape(t("done.next"))}</h2>'
        f'<ul class="stack">{todo}</ul>{manual}'
        f"{internet}</section>"
        f'<p class="row"><a class="button primary" href="{escape(await backup_page(ctx))}">'
        f"{escape(t('setup.next_backup'))}</a>"
        f'<a class="button" href="/">{escape(t("done.console"))}</a></p>'
    )
    title = t("done.restored_title" if is_empty else "done.title")
    back = "/setup/done?restored" if is_empty else "/setup/done"
    return document(ctx, title, body, back=back)


ROUTES: Final = (
    Route("GET", "/setup/connect", step("connect")(_page)),
    Route("POST", "/setup/test", test, form=True),
    Route("POST", "/setup/finish", finish, form=True),
    Route("GET", "/setup/done", done),
)


async def run_smoke_test(
    host: str, bucket: str, key: AccessKey, region: str, now_s: int, made: list[str]
) -> str:
    """Store, read and delete one object at `host` (host:port). Return "" on success, or else a
    description of the failure. The ids of the versions that it leaves are added to `made`.

    It goes through the S3 port, as a client would.
    """
    path = f"/{bucket}/{OBJECT_KEY}"
    signer = Signer(key.id, key.secret, region, now_s)
    try:
        async with new_session(
            REQUEST_SECONDS, route=direct_route, base_url=f"http://{host}"
        ) as session:
            for method, status in (("PUT", 200), ("GET", 200), ("DELETE", 204)):
                headers = signer.headers((method, path, ""), {"host": host})
                body = CONTENT if method == "PUT" else None
                async with session.request(method, path, headers=headers, data=body) as response:
                    content = await response.read()
                if method != "GET" and (version := response.headers.get("x-amz-version-id")):
                    made.append(version)
                if response.status != status:
                    excerpt = content[:500].decode("utf-8", "replace")
                    return f"{method}: {response.status} {excerpt}"
                if method == "GET" and content != CONTENT:
                    return "GET: the content differs from what was uploaded"
    except FAILURES as error:
        return describe_failure(host, error)
    return ""
