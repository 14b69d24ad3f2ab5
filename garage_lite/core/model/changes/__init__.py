"""The records from which core/model/mass_changes.py derives its alerts.

bursts     what one author did to one bucket without a long pause
counting   how a node adds single files to its bursts
copies     where content has just been stored
record     the setting in which a node shares its bursts and the owner's decisions
watching   whose changes are counted, and who is told
"""
