//go:build e2e

// Package bench measures the weir binary next to other servers and minimal baselines.
package bench

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
