//go:build e2e

// Package failover kills, freezes and disconnects origins while viewers of every kind play.
package failover

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
