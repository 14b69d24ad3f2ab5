"""Appends words to a document in a running LibreOffice, and saves it as Ctrl+S does.

Arguments: the name of LibreOffice's pipe, the document's URL, and the words. The document stays
open for the next call. Without words, it is closed. This needs Debian's python3-uno.
"""

import sys

import uno

pipe, url, *words = sys.argv[1:]
local = uno.getComponentContext()
resolver = local.ServiceManager.createInstance("com.sun.star.bridge.UnoUrlResolver")
office = resolver.resolve(f"uno:pipe,name={pipe};urp;StarOffice.ServiceManager")
desktop = office.createInstance("com.sun.star.frame.Desktop")
document = next(iter(desktop.Components), None)
if document is None:
    document = desktop.loadComponentFromURL(url, "_blank", 0, ())
if words:
    document.Text.End.String = " ".join(["", *words])
    document.store()
else:
    document.close(True)
