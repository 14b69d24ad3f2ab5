"""Starts and joins the folder jobs of a drive's request, and turns their outcomes into statuses.

If a job outlasts the request, the answer is 423, and a repeated request joins the job. Only a job
that has handled every file gets a 2xx, which Finder takes for complete success.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.model.accounts import NODE_ADMIN
from garage_lite.core.model.confirmation import Moment
from garage_lite.core.store.files.transfer import Reason
from garage_lite.core.workers.folders.record import Record, Request, Stop
from garage_lite.core.workers.folders.service import FolderJobs
from garage_lite.web.admin.protocol.errors import available
from garage_lite.web.console.dav.errors import DavError, not_transferred
from garage_lite.web.console.dav.request import DavRequest
from garage_lite.web.i18n import translate

WAIT_SECONDS: Final = 20.0
"""davfs2 waits 30 seconds for a response, Windows 60, and Finder 90."""
_STATUS_OF_STOP: Final = {Stop.QUOTA: 507, Stop.ERROR: 503, Stop.OVERRULED: 423}


class Jobs:
    """The folder jobs of one request, which waits at most `WAIT_SECONDS` for all of them."""

    def __init__(self, request: DavRequest, service: FolderJobs) -> None:
        self.request = request
        self.service = service
        self._until_s = request.now_s + WAIT_SECONDS

    @classmethod
    async def of(cls, request: DavRequest) -> Jobs:
        return cls(request, await available(request.node.admin.services.folder_jobs).get())

    @property
    def seconds_left(self) -> float:
        return max(self._until_s - self.request.now_s, 0)

    def active(self, work: Request) -> Record | None:
        """Return the active job that an earlier request has started for the same work, if any."""
        for record in self.service.records():
            if record.is_active and is_same_work(record.request, work):
                return record
        return None

    async def start(self, work: Request, confirmed: Moment | None = None) -> Record:
        """Start a job in the name of the access key's account. Raises AccessDenied.

        The job replaces no file that was written after `confirmed`, which by default is its start.
        """
        run = self.service.draft(work)
        await run.authorize()
        account = self.request.node.s3.catalog.account(run.record.owner)
        run.record.owner_name = account.name if account else NODE_ADMIN
        await self.service.start(run.record, self.seconds_left, confirmed)
        return run.record

    async def wait(self, record: Record) -> None:
        """Return when a job has ended or the request's time is up."""
        await self.service.wait(record, self.seconds_left)

    async def finish(self, record: Record) -> None:
        """Wait for a job, and raise DavError unless it has handled every file in time.

        The console keeps the job's report only in the case of such an error.
        """
        await self.wait(record)
        if record.is_active:
            raise DavError(423, "The work on this folder goes on. The console shows its progress.")
        require_success(record)
        await self.service.dismiss(record)

    async def run(self, work: Request) -> None:
        """Start a job and finish it."""
        await self.finish(await self.start(work))


def is_same_work(one: Request, other: Request) -> bool:
    """Return whether one access key asks twice for an operation on the same names.

    The options do not count, because they depend on what existed at the time of each request.
    """
    return (
        one.principal.id == other.principal.id
        and one.kind == other.kind
        and one.source == other.source
        and one.target == other.target
        and one.chosen == other.chosen
    )


def require_success(record: Record) -> None:
    """Raise DavError if a job that has ended was stopped, or has left out a file."""
    stop = record.stop
    # A job that has stopped at obstacles lists them as problems, which give a better message.
    if stop is not None and stop != Stop.OBSTACLES:
        text = record.message or translate("en", f"folders.stop_{stop}")
        raise DavError(_STATUS_OF_STOP.get(stop, 403), text)
    if not record.report.problems:
        return
    problem = record.report.problems[0]
    if problem.reason == Reason.GONE:
        # A drive shows a folder with a grant even if it has no key, so a 404 would be wrong.
        raise DavError(403, "This folder has nothing to move or copy.")
    raise not_transferred(problem.reason, problem.message)
