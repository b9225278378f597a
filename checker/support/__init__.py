"""What every part needs: exit codes, errors, input files, output and processes."""
