"""Finds the answer and the problems on Overview."""


def answer(page):
    """Return the answer to "Are my files safe?"."""
    return page.locator(".safety .health")


def problem(page, sentence):
    """Return the problem whose plain sentence contains this text."""
    return page.locator(".problem").filter(has=page.locator(":scope > p", has_text=sentence))


def details_of(found, **options):
    """Unfold the details of a problem, and return them. `options` may have a timeout."""
    details = found.locator(":scope > details")
    if not details.evaluate("details => details.open", **options):
        details.locator(":scope > summary").click()
    return details
