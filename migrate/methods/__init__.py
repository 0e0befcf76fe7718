"""The methods of migration. They build on the shared packages, which never import a method."""
