"""The case file format: parsing, writing, and comparing recorded and observed outcomes."""
