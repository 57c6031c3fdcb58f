"""Faulty and correct consumers, and the one test that tells them apart."""
