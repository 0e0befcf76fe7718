"""What can happen to a server.  Each fault is a function that ends when its harm has; ``table`` lists them."""
