"""Tests whether a store or a vnode keeps its promises through kills, power losses and damage.

The idea is that of ALICE (Pillai et al., OSDI 2014): record a program's system calls once, compute
the folders that a crash could have left, and restart the program on each. No file format is known.

1. `workloads` has the events that one node gets. `histories` sends them, and notes for each answer
   the states that the node may have if it crashes there.
2. `tracing` runs the node under strace, `strace_lines` parses the output, and `operations` turns
   the calls into changes of the node's folder. `recordings` joins those with the history.
3. `file_system` says which changes a power loss can undo. `power_losses` chooses the crashes to
   try, and `damage` chooses the bytes to flip and the files to cut. `successors` adds the power
   losses that interrupt or follow the recovery from a first crash.
4. `recovery` restarts the node on such a folder, and checks its answers. `damaged_stores` has the
   weaker demands on a store whose files were damaged.

`fault_injection` puts these together, and words the results with the help of `stories`, `causes`
and `compactions`.
"""
