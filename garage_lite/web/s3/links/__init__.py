"""Serves share links, whose path is `/_s/TOKEN`. No bucket can have the name `_s`.

The links are on the S3 endpoint because that is the address that owners make public. The console
imports only `addresses`. The rest of this package is imported at the first visit.

service    finds the link, routes the request, and explains errors
addresses  the paths of a link to one file: with a page, without one, and for a PDF viewer
visit      one request to a valid link, and its access decisions
pages      the HTML around every page, and its isolation from public objects
password   the password form, and the proof that it was filled in
single     a link to one file, and its page with a preview
download   sends a file, or its thumbnail
media      the type of a file, and which files are displayed as photos and videos
icons      the coloured icons of those types, and those of buttons
album      the tiles of photos and videos
assets     the scripts and styles of the grid and the viewer
folder     the listing and the zip archive of a folder
tally      the bounded count of a folder's files
upload     the upload page, and storing a file
"""
