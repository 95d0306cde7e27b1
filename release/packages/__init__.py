"""Makes the packages of a release: one module for each kind."""
