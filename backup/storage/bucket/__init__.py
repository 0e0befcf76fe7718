"""Archives in object storage, by way of the library obstore."""
