//go:build e2e

// Package multicast tests multicast and UDP inputs and outputs in network namespaces.
package multicast

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
