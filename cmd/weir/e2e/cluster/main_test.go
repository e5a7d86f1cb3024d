//go:build e2e

// Package cluster tests edges and agents that gossip, most of them in network namespaces.
package cluster

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
