"""Run concurrent clients against one server or cluster, and check the operation history that they observed."""
