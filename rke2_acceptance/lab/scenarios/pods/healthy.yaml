name: pods start, resolve names, land on workers and obey policies
phase: d2
