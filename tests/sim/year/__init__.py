"""Two friends who back up to each other and to a local disk, for a year of virtual time.

scale.py   the sizes and timeouts that differ from the product's
wire.py    the slow link between the homes
home.py    a box with its real node, backup service and friends, and a record of its traffic
model.py   what the owner has stored, and the bounds that follow from that
part_time.py  a third box, which is on for a few hours at a time
story.py   the days, the faults and the checks
"""
