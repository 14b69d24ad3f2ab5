"""Decides how a job on a folder goes on after each file, error and pass. Pure.

A *pass* goes through all selected keys once. `run.py` carries these decisions out.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from garage_lite.core.errors import (
    AccessDenied,
    ContentGone,
    GarageLiteError,
    NoSuchBucket,
    ObjectLocked,
    OperationAborted,
    QuotaExceeded,
    Unavailable,
)
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.workers.folders.record import Kind, Record, Stop

PASSES_MAX: Final = 3

Failure = NotTransferred | GarageLiteError
"""What kept a file from being handled."""


class Reaction(Enum):
    """What a job does after it has tried to handle a file."""

    COUNT_NOW = auto()
    """The file is done and has left the listing, so a resumed job could not count it."""
    COUNT_WITH_PAGE = auto()
    """The file is done but still listed. It is counted together with the job's new position, so
    that a resumed job does not count it twice."""
    IGNORE = auto()
    RETRY = auto()
    REPORT = auto()
    REPORT_AND_STOP = auto()


def reaction_to(failure: Failure | None, record: Record, *, must_exist: bool) -> Reaction:
    """Return what a job does about one file. `failure` is None if the file was handled.

    A file that has disappeared is reported only if it `must_exist`.
    """
    if failure is None:
        return Reaction.COUNT_WITH_PAGE if record.request.kind is Kind.COPY else Reaction.COUNT_NOW
    if is_transient(failure):
        return Reaction.RETRY
    if reason_of(failure) is Reason.GONE and not must_exist:
        return Reaction.IGNORE
    # A denial that the job's check did not foresee means that the owner has lost a right.
    is_denial = isinstance(failure, AccessDenied) and not isinstance(failure, ObjectLocked)
    has_lost_right = is_denial and Reason.DENIED not in record.total.reasons
    if has_lost_right or isinstance(failure, QuotaExceeded | NoSuchBucket):
        return Reaction.REPORT_AND_STOP
    return Reaction.REPORT


def is_transient(failure: Failure) -> bool:
    """Return whether the same step may succeed later. Waiting does not bring lost content back."""
    if isinstance(failure, ContentGone):
        return False
    return isinstance(failure, Unavailable | OperationAborted)


def reason_of(failure: Failure) -> Reason:
    """Return the reason under which the job's report lists a file."""
    if isinstance(failure, NotTransferred):
        return failure.reason
    if isinstance(failure, ObjectLocked):
        return Reason.LOCKED
    if isinstance(failure, QuotaExceeded):
        return Reason.QUOTA
    if isinstance(failure, AccessDenied):
        return Reason.DENIED
    return Reason.ERROR


def stop_for(error: GarageLiteError, *, is_owner_active: bool) -> Stop:
    """Return the cause that the report gives for a job that this error has ended."""
    if isinstance(error, AccessDenied):
        return Stop.DENIED if is_owner_active else Stop.ACCOUNT
    if isinstance(error, NoSuchBucket):
        return Stop.BUCKET
    if isinstance(error, QuotaExceeded):
        return Stop.QUOTA
    return Stop.ERROR


def needs_another_pass(record: Record, *, has_moved_keys: bool) -> bool:
    """Return whether a job goes through its folders again, for the files that came meanwhile.

    Only the rename of a folder does. `has_moved_keys` refers to the pass that has just ended.
    """
    if not (record.request.is_rename and record.request.has_folders):
        return False
    if record.done.failed:  # Another pass would report the same files again.
        return False
    if record.passes + 1 >= PASSES_MAX:
        return False
    may_have_moved_before_restart = record.was_interrupted and record.passes == 0
    return has_moved_keys or may_have_moved_before_restart
