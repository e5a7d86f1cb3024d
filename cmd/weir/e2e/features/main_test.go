//go:build e2e

// Package features tests each feature with each kind of stream, at both edges of a cluster.
package features

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
