//go:build e2e

// Package soak runs a cluster of real edges through a seeded schedule of failures, upgrades and changes. It has its own
// encoders, cameras, origins and viewers. Each frame carries its stream, encoder, number and CRC, and every viewer
// checks every frame. A finding fails the test unless the manual allows it. See README.md.
package soak

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
