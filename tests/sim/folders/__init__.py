"""Seeded sequences of operations on files and folders, and who can read which bytes after each.

model.py      what the manual promises about files, grants and links
survey.py     what each principal can really reach, and what the model allows
story.py      chooses the steps, interrupts jobs, and compares
simulated.py  carries out steps on simulated nodes, through the file service and the job runner
real.py       carries out steps on a real node, through the console, S3 and links
drives.py     adds the steps and the views of WebDAV drives to a story on a real node
busy.py       a story with full quotas, lost answers, repeated requests and jobs that pause
promises.py   what a job of that story may destroy, and when a drive merges folders
unreliable.py carries out its steps on simulated nodes
indexes.py    compares the answers of the file index with those of a scan
mutants.py    deliberate faults that the comparison must find
undo/         a story of accidents, alerts, Undo and going back, with a model of its own
"""
