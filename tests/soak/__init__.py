"""Mixed loads for half an hour, while nodes are killed. `make soak` runs it.

`__main__` starts the cluster and kills, `clients` has the loads and says which errors are excused, and `levels` judges the memory.
"""
