"""WebDAV, classes 1 and 2 (RFC 4918), below /dav/ on the console's ports.

It is a front end of the file service, and is imported when the first drive connects.

    service     routing, and sending responses
    errors      the status that each error has for each client
    login       Basic and Digest with an access key
    request     one request: its names, its body and its conditions
    content     GET, HEAD, PUT and MKCOL
    properties  PROPFIND and PROPPATCH
    moves       MOVE, COPY and DELETE
    locking     LOCK and UNLOCK
    locks       the table of locks
    if_header   the grammar of the If header
"""
