"""Backups at a friend's box. The host stores encrypted files, and is trusted with nothing.

codes        the invitation code and the recovery code
record       what a node keeps about each friend
protocol     the calls of a link, and their arguments
link         one link, and the links that a box keeps to a friend
hosting      the host's side: a guest's files in a vault, and the calls that serve them
backend      the guest's side: a backup destination over a link
recovery     reads a backup with a recovery code, without a node, also after a wipe
carried      imports a backup folder that a guest has carried over
carried_home copies a guest's backup into a folder
copies       runs those two as jobs, and keeps their reports
service      the friends of a running node
operations   the admin operations; the only module that a node without friends loads
"""
