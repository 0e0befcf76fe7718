"""The file format of test cases: parsing, writing, and comparing recorded and actual responses."""
