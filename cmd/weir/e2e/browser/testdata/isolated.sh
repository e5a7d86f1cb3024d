#!/bin/sh
# Runs a command in a network namespace that has the address 10.77.0.1, and no way out.
exec unshare --map-root-user --net sh -ec '
	ip link add lan type veth peer name void
	ip address add 10.77.0.1/24 dev lan
	for link in lo lan void; do ip link set $link up; done
	ip route add default via 10.77.0.2
	exec "$@"' - "$@"
