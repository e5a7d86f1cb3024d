//go:build e2e

// Package cache tests the HTTP cache through its sockets: fills, ranges, malformed origins, crashes and HLS.
package cache

import (
	"testing"

	"weir/cmd/weir/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
