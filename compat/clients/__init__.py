"""The third-party clients under test.

Each subdirectory has a test program, and a ``client.toml`` that says how to build and run the program.
"""
