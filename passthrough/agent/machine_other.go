//go:build !linux

package agent

import (
	"errors"
	"net/netip"
)

func readMachine(string) (hostCounters, error) { return hostCounters{}, nil }

var errNotMeasured = errors.New("connections and load are measured on Linux only")

func established(func(port uint16, remote netip.AddrPort)) error { return errNotMeasured }

func bindPort(uintptr) uint16 { return 0 }
