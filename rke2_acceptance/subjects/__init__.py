"""What is known of each part of a cluster: `x.py` asks and reads, `x_judge.py` judges."""
