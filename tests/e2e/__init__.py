"""End-to-end tests of the console and the setup wizard in a real browser."""
