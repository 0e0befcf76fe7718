"""Archives in object storage, using the obstore library."""
