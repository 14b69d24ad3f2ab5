"""The framework that runs background workers. It does not know what any worker does.

runner      starts and stops workers, tracks their status and backs off after errors
variables   worker settings that can be changed at run time
repair      the scan, recheck and fix loop of operator-initiated repairs
"""
