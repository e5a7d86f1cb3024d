//go:build e2e

// Package node tests a single edge: admission, ACME, metrics, drain and upgrade.
package node

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
