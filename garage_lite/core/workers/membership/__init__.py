"""Carries out the owner's choices for a removed node, and brings it back when it gets a role.

joining   the stored request to join, and the reset of the node's rows at its next start
own_files the files that a node has without the others
service   the state of the running node, and the choices
"""
