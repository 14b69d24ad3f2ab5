"""Two people and three devices change and damage files, and the owner undoes that or goes back.

record.py    who wrote which content where, and who moved, replaced or deleted it
rules.py     what a restore must do and may do, given that record
verdict.py   compares the result and the report of a restore with those rules
driver.py    carries out requests, backups and restores on simulated nodes
story.py     plays a history, keeps the record, and checks every restore
histories.py chooses a history from a seed
kept.py      histories that once found a fault
mutants.py   deliberate faults that the comparison must find
__main__.py  runs many seeds, and shortens the history of one that fails

The first three import nothing of the product.
"""
