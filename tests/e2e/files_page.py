"""Steps in the navigation and the file browser that many tests share, by the English labels."""

from playwright.sync_api import expect


def navigation(page):
    return page.get_by_role("navigation", name="Main")


def choose(page, item):
    """Choose an item of the open menu."""
    page.get_by_role("menuitem", name=item, exact=True).click()


def menu_items(page):
    """Return the items that the open menu shows."""
    return page.get_by_role("menuitem")


def from_more_menu(page, item):
    """Choose from the menu at the end of the navigation, such as Overview or Log out."""
    navigation(page).get_by_role("button", name="More").click()
    choose(page, item)


def go_to(page, name):
    """Open a page of the console, from the sidebar or the bar if it is there."""
    expect(navigation(page)).to_be_visible()
    is_bar = navigation(page).get_by_role("link", name="Files", exact=True).is_visible()
    in_menu = {"Overview", "Nodes", "Advanced"}
    if is_bar:
        in_menu |= {"All spaces", "Devices", "People", "Settings"}
    if name in in_menu:
        from_more_menu(page, name)
    else:
        navigation(page).get_by_role("link", name=name, exact=True).click()


def header(page):
    """Return the header of a folder, or that of the selection if there is one."""
    return page.locator(".page-head:not([hidden])")


def from_header_menu(page, item):
    header(page).get_by_role("button", name="More options").click()
    choose(page, item)


def from_add_menu(page, item):
    header(page).get_by_role("button", name="Add", exact=True).click()
    choose(page, item)


def sort_by(page, order):
    from_header_menu(page, "Sort order")
    page.get_by_role("menuitemradio", name=order).click()


def entry(page, name):
    """Return the row or tile of a file or folder."""
    return page.locator("main [data-key]").filter(has=page.get_by_title(name, exact=True))


def entry_names(page):
    return page.locator("main .entry-name")


def select(page, *names):
    for name in names:
        page.get_by_label(f"Select {name}", exact=True).check()


def open_entry_menu(page, name):
    """A tile on a touch screen has no button for its menu, so use `long_press` there."""
    entry(page, name).get_by_role("button", name="Actions").click()


def from_entry_menu(page, name, item):
    open_entry_menu(page, name)
    choose(page, item)


def long_press(page, target):
    """Hold a finger on an element until its menu opens. Only Chromium can do this."""
    target.scroll_into_view_if_needed()
    box = target.bounding_box()
    finger = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
    session = page.context.new_cdp_session(page)
    session.send("Input.dispatchTouchEvent", {"type": "touchStart", "touchPoints": [finger]})
    expect(page.get_by_role("menu")).to_be_visible()
    session.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})
    session.detach()


def toast(page, text):
    return page.locator(".toast").filter(has_text=text)
