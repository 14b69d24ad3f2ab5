"""The web console and the setup wizard, with which an owner sets up and administers a node.

listener    the ports that the console listens on
app         request routing and access checks
routes      the table of all pages and endpoints, which is loaded on first use
offline     reading this node's own copy while it has no quorum
auth/       account, sessions, origin checks and the audit log
state/      shared state, request context and page rendering
handlers/   login, host control, updates, pairing and other endpoints
objects/    endpoints of the file browser
dav/        WebDAV, which makes the node a network drive
wizard/     pages of the setup wizard
static/     JavaScript, CSS and HTML that run in the browser
"""
