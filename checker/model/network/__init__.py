"""The network that runs the roles of the target protocol, and the judges that watch it.

The network delivers, loses and repeats messages, fires timers, crashes nodes and destroys disks. It
knows no rule and edits no answer. The judges see everything, and tell the roles nothing.
"""
