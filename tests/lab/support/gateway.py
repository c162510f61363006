"""Hosts behind a gateway that translates their addresses."""

import pathlib

from hosts import names, network
from scenario import Lab


def public(host):
    return f"198.19.0.1{host[4:]}"


def private(host):
    return f"198.19.{host[4:]}.2"


class BehindNat(Lab):
    """Each host is alone in its network. The controller is the gateway, and no host reaches its own public address."""

    def __init__(self, name, translates_source):
        super().__init__(name, 4, "3.5.36")
        self.gateway("sysctl", "-w", "net.ipv4.ip_forward=1")
        self.nft("add table ip lab")
        for hook, kind in (("prerouting", "nat"), ("output", "nat"), ("postrouting", "nat"), ("forward", "filter")):
            self.nft(f"add chain ip lab {hook} {{ type {kind} hook {hook} priority 0; }}")
        self.nft("add chain ip lab clients { type filter hook output priority 10; }")
        self.nft("add rule ip lab forward ct status & dnat == 0 drop")
        for host in self.hosts:
            self.connect(host)
            for hook in ("prerouting", "output"):
                self.nft(f"add rule ip lab {hook} ip daddr {public(host)} dnat to {private(host)}")
            self.nft(f"add rule ip lab forward iif to-{host} oif to-{host} drop")
            if translates_source:
                self.nft(f"add rule ip lab postrouting ip saddr {private(host)} snat to {public(host)}")
        for file in (self.inventory, pathlib.Path(self.lab("path", "known_hosts").stdout.strip())):
            file.write_text(file.read_text().replace("198.18.0.", "198.19.0."))

    def connect(self, host):
        namespace, router = names.Lab(self.name).host(host).namespace, f"198.19.{host[4:]}.1"
        self.gateway("ip", "-batch", "-", stdin=f"link add to-{host} type veth peer name eth1 netns {namespace}\n"
                     f"addr add {router}/24 dev to-{host}\nlink set to-{host} up\nroute add {public(host)} via {private(host)}\n")
        network.run("ip", "-n", namespace, "-batch", "-", stdin=f"addr flush dev eth0\naddr add {private(host)}/24 dev eth1\n"
                    f"link set eth1 up\nroute add 198.19.0.0/16 via {router}\n")

    def gateway(self, *words, stdin=None):
        network.run(*self.in_network, *words, stdin=stdin)

    def nft(self, line):
        self.gateway("nft", line)

    def url(self, host):
        return f"https://{public(host)}:2379"
