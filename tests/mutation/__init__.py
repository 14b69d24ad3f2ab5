"""Mutation tests of the code that deletes, replaces or gives access. See docs/testing.md.

groups/     for each area: its deciding functions, their tests and the accepted survivors
group       reads those files
guards      finds the guards of a function, and compiles it so that each can be removed
startup/    makes every Python process load that code, also the nodes that tests start
runner      runs the tests of each mutant
__main__    the command that removes the guards
with_mutmut the command that runs mutmut on the pure decisions
"""
