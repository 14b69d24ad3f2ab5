"""Connects the jobs on folders to a running node. They are loaded on first use, or when the node
starts with one that has not ended."""

from __future__ import annotations

import asyncio
import importlib
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import partial
from typing import TYPE_CHECKING

from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.store.share_links import ShareLinks
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.node import Node
from garage_lite.web.admin.protocol.context import FOLDER_JOBS, AdminContext
from garage_lite.web.console.auth.audit import AuditLog
from garage_lite.web.s3.protocol.context import S3Context

if TYPE_CHECKING:
    from garage_lite.core.workers.folders.record import Record
    from garage_lite.core.workers.folders.service import FolderJobs


def add_folder_jobs(
    node: Node, admin: AdminContext, store: S3Context, audit: AuditLog
) -> AbstractAsyncContextManager[None]:
    """Return the context that resumes the jobs. The runner interrupts them when the node stops."""
    files, top = node.monitored_files, node.config.metadata_dir
    directory, reports = f"{top}/folder-jobs", f"{top}/folder-reports"
    active, ended = JobFiles(files, directory), JobFiles(files, reports)

    async def load() -> FolderJobs:
        module = "garage_lite.core.workers.folders.service"
        await asyncio.to_thread(importlib.import_module, module)  # It would stall the event loop.
        from garage_lite.core.store.files.following import Sharing
        from garage_lite.core.workers.folders.service import FolderJobs
        from garage_lite.core.workers.folders.tasks import FolderServices

        own, catalog = node.key.node, node.catalog
        links = ShareLinks(admin.settings, catalog, own)
        parts = admin.accounts, links, node.features, admin.clock, own
        services = FolderServices(store, node.storage, Sharing(catalog, node.listing, *parts))
        on_end = partial(_audit_failure, audit)
        return await FolderJobs(services, node.workers.runner, active, ended, on_end).load()

    def has_any(*paths: str) -> bool:
        return any(files.exists(path) and own_names(files, path) for path in paths)

    jobs = Lazy(load, partial(has_any, directory, reports), saves_alone=True)
    admin.services.add(FOLDER_JOBS, jobs)
    if node.platform.is_trial_restore:
        return nullcontext()
    return jobs.running(lambda _: active.flush(), partial(has_any, directory))


def _audit_failure(audit: AuditLog, record: Record) -> None:
    """The request that started a job has its entry already. A job that fell short gets another."""
    if record.audited and (record.stop is not None or record.done.failed):
        client, path = (
            record.request.principal.client,
            f"/api/objects/{record.request.source.hex()}",
        )
        details, address = record.audited | {"incomplete": True}, client and client.address
        audit.record("POST", f"{path}/jobs", "", address, 200, details, account=record.owner_name)
