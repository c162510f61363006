"""Lets real etcd clusters live through random events, and judges what runbook does to them."""
