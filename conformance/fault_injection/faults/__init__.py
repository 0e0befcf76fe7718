"""The faults that can be injected. Each is a function that returns when the fault is over. ``registry`` lists them."""
