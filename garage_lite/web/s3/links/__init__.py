"""Serves share links, whose path is `/_s/TOKEN`. No bucket can have the name `_s`.

The links are on the S3 endpoint because that is the address that owners make public. This package
is imported at the first visit.

service    finds the link, routes the request, and explains errors
visit      one request to a valid link, and its access decisions
pages      the HTML around every page, and its isolation from public objects
password   the password form, and the proof that it was filled in
download   one file, or its thumbnail
media      which files are displayed as photos and videos
album      the tiles of photos and videos
assets     the scripts and styles of the grid and the viewer
folder     the listing and the zip archive of a folder
upload     the upload page, and storing a file
"""
