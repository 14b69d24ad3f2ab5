"""WebDAV, classes 1 and 2 (RFC 4918), below /dav/ on the console's ports.

It is a front end of the file service, and is imported when the first drive connects.

    service             routing, and sending responses
    errors              the status that each error has for each client
    misplaced_writes    the message for a write at the top, which names the address for apps
    login               who may log in, and the challenges
    credentials         Basic and Digest credentials, and nonces
    request             one request: its names, its body, its conditions and its locks
    target              the bucket and the path in a URL
    conditions          HTTP's conditional headers
    if_header           WebDAV's If header
    content             GET, HEAD, PUT and MKCOL
    challenged_uploads  uploads that a login challenge has interrupted
    failed_uploads      the files that are kept after an upload has failed
    propfind            PROPFIND
    proppatch           PROPPATCH
    properties          the properties of files and folders, and their XML
    deleting            DELETE
    moves               MOVE and COPY
    jobs                the folder jobs that a request starts or joins
    locking             LOCK and UNLOCK
    locks               the table of locks
"""
